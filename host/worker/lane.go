package worker

import (
	"slices"
	"sync"
	"time"
)

// lane holds the settlements that wait for one kind of call to the driver, in the order in which their messages
// were received.
type lane struct {
	mu      sync.Mutex
	ready   sync.Cond // a batch can go, or the lane is closed
	room    sync.Cond // half of settleBacklog is free again
	pending []settlement
	closed  bool

	// late is set only in a lane that collects. Such a lane sends its first call at once. While that call is in flight,
	// the next one waits for half a batch, or until the first is late.
	late   *time.Timer
	isLate bool
	calls  int    // in flight
	last   uint64 // the highest delivery number that was sent
	// held is the number of an acknowledgement that has waited for an older message since heldSince. It was sent if it
	// is not above last.
	held      uint64
	heldSince time.Time
}

// patience is how long acknowledgements wait for a call in flight, or for an older message.
const patience = 50 * time.Millisecond

// collect makes the lane one that collects. It must not be in use yet.
func (ln *lane) collect() {
	ln.late = time.AfterFunc(patience, func() {
		ln.mu.Lock()
		ln.isLate = ln.calls > 0
		ln.mu.Unlock()
		ln.ready.Signal()
	})
	ln.late.Stop()
}

func (ln *lane) close() {
	ln.mu.Lock()
	ln.closed = true
	ln.mu.Unlock()
	ln.ready.Broadcast()
}

// add waits for room and queues one settlement. Runs end almost in the order of their messages, so the search for
// its place is short.
func (ln *lane) add(one settlement) {
	ln.mu.Lock()
	for len(ln.pending) >= settleBacklog {
		ln.room.Wait()
	}
	at := len(ln.pending)
	for at > 0 && ln.pending[at-1].d.number > one.d.number {
		at--
	}
	ln.pending = slices.Insert(ln.pending, at, one)
	due := ln.due()
	ln.mu.Unlock()
	if due {
		ln.ready.Signal()
	}
}

// due reports whether a batch should go now. The caller holds the lock.
func (ln *lane) due() bool {
	switch n := len(ln.pending); {
	case n == 0:
		return false
	case ln.late == nil, ln.calls == 0, ln.isLate, ln.closed:
		return true
	default:
		return n >= settleBatch/2 && ln.pending[0].d.number <= ln.last+1
	}
}

// take waits for settlements and appends at most so many to batch; none once the lane is closed and empty. The
// caller must call answered after each batch.
func (ln *lane) take(batch []settlement, most int) []settlement {
	ln.mu.Lock()
	defer ln.mu.Unlock()
	for !ln.due() {
		if ln.closed {
			return batch
		}
		ln.ready.Wait()
	}
	n := ln.next(most)
	batch = append(batch, ln.pending[:n]...)
	ln.pending = slices.Delete(ln.pending, 0, n)
	ln.calls++
	if ln.late != nil && ln.calls == 1 {
		ln.late.Reset(patience)
	}
	if len(ln.pending) <= settleBacklog/2 {
		ln.room.Broadcast()
	}
	if ln.due() {
		ln.ready.Signal()
	}
	return batch
}

// next returns the size of the next batch. If a lane that collects has others to send, it briefly holds back the
// acknowledgements that are ahead of an older message. Brokers remove their oldest messages cheaply, but NATS copies a
// file to remove one from its middle.
func (ln *lane) next(most int) (n int) {
	most = min(most, len(ln.pending))
	for ln.late != nil && n < most && ln.pending[n].d.number <= ln.last+1 {
		ln.last = max(ln.last, ln.pending[n].d.number)
		n++
	}
	if n == most || n > 0 && ln.mayHold(ln.pending[n].d.number) {
		return n
	}
	ln.last = ln.pending[most-1].d.number
	return most
}

// mayHold reports whether the acknowledgements from that number on may wait for another batch.
func (ln *lane) mayHold(number uint64) bool {
	if ln.held <= ln.last {
		ln.held = number
		ln.heldSince = time.Now()
	}
	return time.Since(ln.heldSince) < patience
}

// answered ends a call.
func (ln *lane) answered() {
	ln.mu.Lock()
	ln.calls--
	if ln.calls == 0 && ln.late != nil {
		ln.late.Stop()
		ln.isLate = false
	}
	due := ln.due()
	ln.mu.Unlock()
	if due {
		ln.ready.Signal()
	}
}

// offer queues a batch and returns true, unless the backlog is full.
func (ln *lane) offer(batch []settlement) bool {
	ln.mu.Lock()
	defer ln.mu.Unlock()
	if len(ln.pending) >= settleBacklog {
		return false
	}
	ln.pending = append(ln.pending, batch...)
	ln.ready.Signal()
	return true
}

// put queues settlements even if the backlog is full.
func (ln *lane) put(batch []settlement) {
	ln.mu.Lock()
	defer ln.mu.Unlock()
	ln.pending = append(ln.pending, batch...)
}
