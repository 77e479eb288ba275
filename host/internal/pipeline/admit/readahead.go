package admit

import (
	"sync/atomic"
	"time"
)

// readAhead decides how many messages the queue prefetches while all slots are busy. Short runs need prefetching: a
// round trip to the broker for each free slot costs two thirds of the throughput. Long runs must have no prefetching,
// because another host could run the messages that wait here.
type readAhead struct {
	lease    time.Duration
	now      int     // the current size in messages; the room's lock guards this field and the next
	disabled int     // for how many more batches prefetching stays off, because messages are being redelivered
	average  average // the average duration of a run
}

const (
	// maxAhead is the largest read-ahead, in messages. A larger one gained nothing on JetStream. A read-ahead of this
	// size helps only if the worker's batches of settlements are as large.
	maxAhead = 512
	// aheadBytes limits the read-ahead of large messages.
	aheadBytes = 32 << 20
	// aheadWindow is the longest that a message should wait here for a slot.
	aheadWindow = 200 * time.Millisecond
)

// received adjusts the read-ahead after a batch of n messages with a total payload size of bytes. again is how many
// messages of the batch had been delivered before.
func (r *readAhead) received(n, again, bytes int) {
	switch {
	case again > 0:
		r.now = 0
		r.disabled = 8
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

// size returns how many messages to prefetch for a queue with the given number of slots.
func (r *readAhead) size(slots int) int {
	average := r.average.get()
	if average == 0 || r.now == 0 {
		return 0
	}
	window := min(aheadWindow, r.lease/10)
	return min(r.now, int(window/average)*slots)
}

// average is an exponentially weighted average of durations. It is 0 until the first duration is added.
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
