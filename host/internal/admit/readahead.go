package admit

import (
	"sync/atomic"
	"time"
)

// readAhead decides how many messages may wait behind the busy slots. Short runs need some: a round trip for each
// slot that frees up costs two thirds of the rate. Long runs must have none: another host could run the messages
// that wait here.
type readAhead struct {
	lease    time.Duration
	now      int     // messages; guarded by the room's lock, like disabled
	disabled int     // for so many batches, because messages are being redelivered
	average  average // length of runs
}

const (
	// maxAhead: a larger read-ahead gained nothing (measured on JetStream). It only pays with a settleBatch as large.
	maxAhead = 512
	// aheadBytes limits the read-ahead of large messages.
	aheadBytes = 32 << 20
	// aheadWindow is the longest that a message should wait here for a slot.
	aheadWindow = 200 * time.Millisecond
)

// received adjusts the read-ahead to a batch of n messages with so many bytes. again is how many of them had been
// delivered before.
func (r *readAhead) received(n, again, bytes int) {
	switch {
	case again > 0:
		r.now, r.disabled = 0, 8
	case r.disabled > 0:
		r.disabled--
	case r.now == 0:
		r.now = 16
	case n >= r.now/2:
		r.now = min(2*r.now, maxAhead)
	}
	if bytes > n {
		r.now = min(r.now, aheadBytes/(bytes/n))
	}
}

// size returns the read-ahead for so many slots.
func (r *readAhead) size(slots int) int {
	average := r.average.get()
	if average == 0 || r.now == 0 {
		return 0
	}
	window := min(aheadWindow, r.lease/10)
	return min(r.now, int(window/average)*slots)
}

// average is an exponentially weighted average of durations; 0 before the first.
type average struct{ nanoseconds atomic.Int64 }

func (a *average) get() time.Duration { return time.Duration(a.nanoseconds.Load()) }

func (a *average) add(d time.Duration) {
	old := a.nanoseconds.Load()
	if old == 0 {
		a.nanoseconds.Store(max(1, int64(d)))
		return
	}
	a.nanoseconds.Store(max(1, old+(int64(d)-old)/16)) // a lost update does no harm to an average
}
