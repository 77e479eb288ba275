package ledger_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/ledger"
)

// A copy of the open files is what kill -9 leaves. Its history counts each run that it has, and only once.
func TestHistorySurvivesACrash(t *testing.T) {
	t.Parallel()
	open := func(path string) *ledger.Ledger {
		l, err := ledger.Open(t.Context(), ledger.Options{Path: path})
		if err != nil {
			t.Fatal(err)
		}
		return l
	}
	path, left := filepath.Join(t.TempDir(), "ledger.db"), filepath.Join(t.TempDir(), "ledger.db")
	l := open(path)
	defer closed(t, l)
	for _, n := range []int{1, 3, 100} { // plain and packed rows
		for i := range n {
			r := success(fmt.Sprint(n, "-", i))
			r.Finished = time.Now()
			l.Record(r)
		}
		if err := l.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	for _, suffix := range []string{"", "-wal"} {
		content, err := os.ReadFile(path + suffix)
		if err = errors.Join(err, os.WriteFile(left+suffix, content, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	for range 2 {
		l := open(left)
		for _, byJob := range []bool{false, true} {
			all, err := l.History(t.Context(), ledger.HistoryFilter{Step: ledger.Minute, ByJob: byJob})
			if err != nil || len(all) != 1 || all[0].Outcomes["success"] != 104 {
				t.Errorf("%+v, %v", all, err)
			}
		}
		closed(t, l)
	}
}
