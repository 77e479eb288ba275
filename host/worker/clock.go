package worker

import (
	"sync/atomic"
	"time"
)

// epoch is an hour before the start of this process, so that 0 ticks are long ago.
var epoch = time.Now().Add(-time.Hour)

// ticks returns a time as nanoseconds since epoch, by the monotonic clock: a step of the machine's clock does not
// move it.
func ticks(t time.Time) int64 { return int64(t.Sub(epoch)) }

// advance returns the present from an earlier time. It reads one clock, where time.Now reads two.
func advance(t time.Time) time.Time { return t.Add(time.Since(t)) }

// leaseEnd is when a lease ends, by two clocks, of which the first one to pass counts. The wall clock may be set back,
// and the monotonic clock stands still while the machine sleeps. The broker's clock does neither.
type leaseEnd struct{ wall, monotonic atomic.Int64 }

func (e *leaseEnd) set(t time.Time) {
	e.wall.Store(t.UnixNano())
	e.monotonic.Store(ticks(t))
}

// left returns how much longer the lease lasts.
func (e *leaseEnd) left(now time.Time) time.Duration {
	return time.Duration(min(e.wall.Load()-now.UnixNano(), e.monotonic.Load()-ticks(now)))
}

func (e *leaseEnd) passed(now time.Time) bool { return e.left(now) <= 0 }
