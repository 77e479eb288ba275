package ledger_test

import (
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/ledger"
)

// Unfinished returns the latest run of each message that is to run again, and leaves out messages
// that have run since. It makes no difference whether the rows are plain, packed or mixed.
func TestUnfinished(t *testing.T) {
	at := func(i int) time.Time { return start.Add(time.Duration(i) * time.Millisecond) }
	row := func(i int, id, outcome, settlement string, attempt int) ledger.Row {
		return ledger.Row{ID: id, Queue: "q", Job: "j", Attempt: attempt, Outcome: outcome, Settlement: settlement, Finished: at(i)}
	}
	var rows []ledger.Row
	for i := range 3000 { // successes in between
		rows = append(rows, row(i, fmt.Sprint("done", i), "success", ledger.Acked, 1))
	}
	rows = append(rows,
		row(10, "retries", "retry", ledger.Retried, 1), row(2500, "retries", "retry-after", ledger.Retried, 2),
		row(11, "delays", "delay", ledger.Delayed, 1),
		row(12, "comes back", "retry", ledger.Retried, 1), row(2600, "comes back", "success", ledger.Acked, 2),
		row(13, "dies", "retry", ledger.Retried, 1), row(14, "dies", "retry", ledger.DeadLettered, 2),
		row(15, "stalled", "stalled", ledger.None, 1),
		row(16, "unconfirmed", "success", ledger.Failed, 1),
		row(17, "cancelled", "delay", ledger.Delayed, 1), row(2999, "cancelled", "cancelled", ledger.Acked, 1))
	rows = append(rows, ledger.Row{ID: "elsewhere", Queue: "other", Job: "k", Attempt: 1, Outcome: "retry", Settlement: ledger.Retried, Finished: at(18)})
	slices.SortStableFunc(rows, func(a, b ledger.Row) int { return a.Finished.Compare(b.Finished) })
	for name, every := range map[string]int{"packed": len(rows), "in pieces": 37, "in two": 2000} {
		t.Run(name, func(t *testing.T) {
			l, err := ledger.Open(t.Context(), ledger.Options{Path: filepath.Join(t.TempDir(), "l.db"), Logger: slog.New(slog.DiscardHandler)})
			if err != nil {
				t.Fatal(err)
			}
			defer closed(t, l)
			for part := range slices.Chunk(rows, every) {
				for _, r := range part {
					l.Record(r)
				}
				flush(t, l)
			}
			for _, tt := range []struct {
				f    ledger.Filter
				want string
			}{
				{ledger.Filter{}, "[retries/2 elsewhere/1 stalled/1 delays/1]"},
				{ledger.Filter{Queue: "q"}, "[retries/2 stalled/1 delays/1]"},
				{ledger.Filter{Job: "k"}, "[elsewhere/1]"},
				{ledger.Filter{ID: "retries"}, "[retries/2]"},
				{ledger.Filter{ID: "comes back"}, "[]"},
				{ledger.Filter{ID: "done7"}, "[]"},
				{ledger.Filter{Limit: 1}, "[retries/2]"},
			} {
				got, err := l.Unfinished(t.Context(), tt.f)
				if err != nil {
					t.Fatal(err)
				}
				names := []string{}
				for _, r := range got {
					names = append(names, fmt.Sprint(r.ID, "/", r.Attempt))
				}
				if fmt.Sprint(names) != tt.want {
					t.Errorf("%+v: %v, want %s", tt.f, names, tt.want)
				}
			}
		})
	}
	var none *ledger.Ledger
	if got, err := none.Unfinished(t.Context(), ledger.Filter{}); got != nil || err != nil {
		t.Errorf("of no ledger: %v, %v", got, err)
	}
}
