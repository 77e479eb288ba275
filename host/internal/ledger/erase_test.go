package ledger_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/ledger"
)

func TestEraseLeavesOnlyTheOthers(t *testing.T) {
	dir := t.TempDir()
	l := openedWith(t, ledger.Options{Path: filepath.Join(dir, "ledger.db")})
	made := map[string]int{}
	batch := func(n int, row func(string) ledger.Row, customers ...string) {
		var rows []ledger.Row
		for i := range n {
			customer := customers[i%len(customers)]
			made[customer]++
			r, text := row(fmt.Sprint(customer, made[customer])), "text-of-"+customer
			r.Customer, r.Finished, r.Log, r.Result = customer, time.Now(), text, []byte(text)
			r.Message = &ledger.Message{Payload: []byte(text), Size: len(text), Whole: true}
			rows = append(rows, r)
		}
		recorded(t, l, rows)
	}
	for range 25 { // enough plain rows for a copy of their texts
		batch(50, failure, "eve", "acme")
	}
	batch(300, success, "eve", "acme", "steve")
	batch(300, success, "eve")
	batch(300, failure, "eve", "acme")
	batch(300, success, "eve")

	for _, dryRun := range []bool{true, false} {
		e := ledger.Erasure{Customers: []string{"eve"}, Meant: func(*ledger.Row) bool { return true }, DryRun: dryRun}
		if n, err := l.Erase(t.Context(), e); n != made["eve"] || err != nil {
			t.Fatalf("Erase() with DryRun %v = %d, %v, want %d", dryRun, n, err, made["eve"])
		}
	}
	made["eve"] = 0
	for customer, want := range made {
		if got := runs(t, l, ledger.Filter{Text: "text-of-" + customer, Deep: true, Limit: 5000}); len(got) != want {
			t.Errorf("a search finds %d runs of %s, want %d", len(got), customer, want)
		}
	}
	if got := runs(t, l, ledger.Filter{ID: "steve1"}); len(got) != 1 || got[0].Log != "text-of-steve" || string(got[0].Message.Payload) != got[0].Log {
		t.Errorf("a run of a rewritten block is %+v, want it with its log and payload", got)
	}
	_, segments, err := l.Segments(t.Context(), 0)
	if err != nil {
		t.Fatal(err)
	}
	exported := 0
	for at, high := (ledger.Position{}), segments[len(segments)-1].High; at != high; {
		e, err := l.Export(t.Context(), at, high)
		if err != nil || e.Skipped {
			t.Fatalf("Export() reports a loss: %v, error %v; want neither for erased runs", e.Skipped, err)
		}
		at, exported = e.Next, exported+len(e.Rows)
	}
	if want := made["acme"] + made["steve"]; exported != want {
		t.Errorf("Export() has given %d runs, want %d", exported, want)
	}
	closed(t, l)
	if file, err := os.ReadFile(filepath.Join(dir, "ledger.db")); err != nil || bytes.Contains(file, []byte("text-of-eve")) {
		t.Errorf("the file still has an erased text, or cannot be read: %v", err)
	}
}
