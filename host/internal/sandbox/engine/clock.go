package engine

import (
	"sync/atomic"
	"time"
)

// clock returns the time at half the cost of time.Now, which reads two clocks. It reads only the monotonic
// clock, and adds the time that passed to a wall-clock time that is at most a second old.
var clock quickClock

type quickClock struct{ base atomic.Pointer[time.Time] }

func (q *quickClock) now() time.Time {
	if base := q.base.Load(); base != nil {
		if passed := time.Since(*base); passed < time.Second {
			return base.Add(passed)
		}
	}
	now := time.Now()
	q.base.Store(&now)
	return now
}

// clockStart is the zero of the guests' monotonic clock.
var clockStart = time.Now()

// nanotime returns the host's monotonic clock, in ns. It is never 0, because Go guests treat 0 as a broken clock.
func nanotime() int64 { return int64(time.Since(clockStart)) + 1 }
