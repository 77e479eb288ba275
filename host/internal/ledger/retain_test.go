package ledger_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/store/fill/probe"
)

// Small batches become plain rows, and large ones blocks. In any mix of them, a full ledger keeps exactly its newest runs.
func TestFullLedgerDeletesByAge(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: it only repeats one call until a store is large")
	}
	type batches struct {
		count, runs int
		row         func(string) ledger.Row
	}
	plain, packed, packedFailures := batches{40, 50, success}, batches{8, 250, success}, batches{8, 250, failure}
	for name, c := range map[string]struct {
		batches []batches
		keep    time.Duration
	}{
		"plain rows, then blocks":   {[]batches{plain, packed}, 24 * time.Hour},
		"blocks, then plain rows":   {[]batches{packed, plain}, 24 * time.Hour},
		"failures, then successes":  {[]batches{packedFailures, packed}, 24 * time.Hour},
		"successes, then failures":  {[]batches{packed, packedFailures}, 24 * time.Hour},
		"more blocks than one step": {[]batches{{70, 64, success}, {1, 50, success}, packed}, 24 * time.Hour},
		"without keep":              {[]batches{plain, packed}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			const limit = 2 << 20
			var dropped atomic.Int64
			p := &probe.Probe{OnDropped: func(n int) { dropped.Add(int64(n)) }}
			l := opened(t, func(o *ledger.Options) {
				o.MaxBytes, o.Keep, o.Logger, o.Host = limit, c.keep, slog.New(slog.DiscardHandler), &ledger.HostOptions{Probe: p}
			})
			total := 0
			for _, b := range c.batches {
				for range b.count {
					for range b.runs {
						r := b.row(fmt.Sprint(total))
						r.Finished, r.Result = start.Add(time.Duration(total)*time.Millisecond), bytes.Repeat([]byte{byte(total)}, 700)
						l.Record(r)
						total++
					}
					flush(t, l)
				}
			}
			for range 20 { // the writer takes one step after each flush
				flush(t, l)
			}
			left := runs(t, l, ledger.Filter{Limit: total})
			for i, r := range left {
				if want := fmt.Sprint(total - 1 - i); r.ID != want {
					t.Fatalf("the ledger lacks run %s, but has the older run %s", want, r.ID)
				}
			}
			if used, bound := p.Get(); len(left) == total || used > limit || used < limit*3/4 || bound != limit {
				t.Errorf("%d of %d runs take %d of %d bytes, want a ledger of %d that is nearly full", len(left), total, used, bound, limit)
			}
			want := total - len(left)
			if c.keep == 0 {
				want = 0
			}
			if got := dropped.Load(); got != int64(want) {
				t.Errorf("%d runs count as dropped early, want %d", got, want)
			}
		})
	}
}
