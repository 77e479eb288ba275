package ledger_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/store/fill/probe"
)

// Each batch has a run of the quiet customer among those of the greedy one. Small batches become plain rows, and large ones blocks.
func TestLargestHolderLosesItsOldestRuns(t *testing.T) {
	for name, c := range map[string]struct {
		batches, each, size int
		row                 func(string) ledger.Row
	}{
		"large rows":      {30, 1, 200_000, success},
		"many small rows": {80, 50, 400, success},
		"blocks":          {20, 300, 700, success},
		"failures":        {20, 300, 700, failure},
		"a burst":         {2, 3000, 2000, success},
	} {
		t.Run(name, func(t *testing.T) {
			const limit = 2 << 20
			path, p := filepath.Join(t.TempDir(), "ledger.db"), &probe.Probe{}
			o := ledger.Options{Path: path, MaxBytes: limit, Logger: slog.New(slog.DiscardHandler),
				Host: &ledger.HostOptions{Probe: p, HasPlans: func() bool { return true }}}
			l, err := ledger.Open(t.Context(), o)
			if err != nil {
				t.Fatal(err)
			}
			defer closed(t, l)
			l.SetOwners(func(job string) string { return job })
			total := 0
			record := func(job string, size int) {
				r := c.row(fmt.Sprint(total))
				r.Job, r.Log, r.Result = job, "the log of "+job, bytes.Repeat([]byte{byte(total)}, size)
				r.Finished = start.Add(time.Duration(total) * time.Millisecond)
				l.Record(r)
				total++
			}
			for range c.batches {
				record("acme", 10)
				for range c.each {
					record("eve", c.size)
				}
				flush(t, l)
			}
			await(t, "the ledger to be within its limit", func() bool {
				flush(t, l) // the writer takes a step after each flush, and ends it before the next
				flush(t, l)
				used, _ := p.Get()
				return used <= limit
			})
			if quiet := runs(t, l, ledger.Filter{Job: "acme", Logged: true}); len(quiet) != c.batches || quiet[0].Log != "the log of acme" {
				t.Errorf("the quiet customer has %d runs with logs, want %d", len(quiet), c.batches)
			}
			greedy := runs(t, l, ledger.Filter{Job: "eve", Limit: total})
			if len(greedy) == 0 || len(greedy) == c.batches*c.each || greedy[0].ID != fmt.Sprint(total-1) {
				t.Fatalf("the greedy customer has %d of %d runs, want only its newest", len(greedy), c.batches*c.each)
			}
			if found := runs(t, l, ledger.Filter{Text: "log of acme", Deep: true}); len(found) != c.batches {
				t.Errorf("a search finds %d runs of the quiet customer, want %d", len(found), c.batches)
			}
			history := &taker{at: map[string]ledger.Position{}}
			history.take(t, l)
			if want := len(greedy) + c.batches; len(history.ids) != want || !history.skipped {
				t.Errorf("the history took %d runs, and knows of a loss: %t; want %d and true", len(history.ids), history.skipped, want)
			}
		})
	}
}
