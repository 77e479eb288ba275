// Package clock has the cheap readings of time that the path of a message uses, and waits that end with their context.
package clock

import (
	"context"
	"iter"
	"time"
)

// epoch is an hour before the start of this process, so that 0 ticks are long ago.
var epoch = time.Now().Add(-time.Hour)

// Ticks returns a time as nanoseconds since epoch, by the monotonic clock: a step of the machine's clock does not
// move it.
func Ticks(t time.Time) int64 { return int64(t.Sub(epoch)) }

// Advance returns the present from an earlier time. It reads one clock, where time.Now reads two.
func Advance(t time.Time) time.Time { return t.Add(time.Since(t)) }

// Sleep waits for d and reports whether ctx is still open.
func Sleep(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// Later returns the later of two times.
func Later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// Every yields the ticks of a time.Ticker until ctx ends.
func Every(ctx context.Context, d time.Duration) iter.Seq[time.Time] {
	return func(yield func(time.Time) bool) {
		for tick := time.Tick(d); ; {
			select {
			case now := <-tick:
				if !yield(now) {
					return
				}
			case <-ctx.Done():
				return
			}
		}
	}
}
