package worker

import (
	"slices"
	"sync"
	"time"
)

// batcher holds settlements until a call to the driver can take them. It keeps them in the order in which their messages
// were received.
//
// A batcher can also collect, to make larger batches. It then sends a first batch at once. While that call is in flight, the next
// call waits until half a batch is pending, or until the first call has taken maxAckWait.
type batcher struct {
	mu      sync.Mutex
	ready   sync.Cond // is signalled when a batch is due, or when the batcher is closed
	room    sync.Cond // is signalled when half of settleBacklog is free again
	pending []settlement
	closed  bool

	late   *time.Timer // sets isLate; nil unless the batcher collects
	isLate bool        // the calls in flight have taken longer than maxAckWait
	calls  int         // the number of calls in flight
	last   uint64      // the highest delivery number that was sent
	// held is the delivery number of an acknowledgement that has waited for an older message since heldSince. That
	// acknowledgement has been sent if held is not above last.
	held      uint64
	heldSince time.Time
}

// maxAckWait is how long acknowledgements may wait for a call in flight, or for the acknowledgement of an older message.
const maxAckWait = 50 * time.Millisecond

// enableCollecting makes the batcher collect. The batcher must not be in use yet.
func (b *batcher) enableCollecting() {
	b.late = time.AfterFunc(maxAckWait, func() {
		b.mu.Lock()
		b.isLate = b.calls > 0
		b.mu.Unlock()
		b.ready.Signal()
	})
	b.late.Stop()
}

func (b *batcher) close() {
	b.mu.Lock()
	b.closed = true
	b.mu.Unlock()
	b.ready.Broadcast()
}

// add queues one settlement, and blocks while the batcher is full. Runs end almost in the order in which their messages were
// received, so the search for the settlement's position is short.
func (b *batcher) add(one *settlement) {
	b.mu.Lock()
	for len(b.pending) >= settleBacklog {
		b.room.Wait()
	}
	at := len(b.pending)
	for at > 0 && b.pending[at-1].d.number > one.d.number {
		at--
	}
	b.pending = append(b.pending, *one)
	if later := b.pending[at:]; len(later) > 1 {
		copy(later[1:], later)
		later[0] = *one
	}
	due := b.due()
	b.mu.Unlock()
	if due {
		b.ready.Signal()
	}
}

// due reports whether a batch should be sent now. The caller holds the lock.
func (b *batcher) due() bool {
	switch n := len(b.pending); {
	case n == 0:
		return false
	case b.late == nil, b.calls == 0, b.isLate, b.closed:
		return true
	default:
		return n >= settleBatch/2 && b.pending[0].d.number <= b.last+1
	}
}

// take waits until a batch is due, and appends up to limit settlements to batch. It appends nothing if the batcher is closed and
// empty. The caller must call answered when the driver has answered the batch.
func (b *batcher) take(batch []settlement, limit int) []settlement {
	b.mu.Lock()
	defer b.mu.Unlock()
	for !b.due() {
		if b.closed {
			return batch
		}
		b.ready.Wait()
	}
	n := b.next(limit)
	batch = append(batch, b.pending[:n]...)
	b.pending = slices.Delete(b.pending, 0, n)
	b.calls++
	if b.late != nil && b.calls == 1 {
		b.late.Reset(maxAckWait)
	}
	if len(b.pending) <= settleBacklog/2 {
		b.room.Broadcast()
	}
	if b.due() {
		b.ready.Signal()
	}
	return batch
}

// next returns the size of the next batch. A batcher that collects briefly holds back the acknowledgements that would overtake
// an older message, if it has other acknowledgements to send. Brokers remove their oldest messages cheaply, but NATS copies a whole
// file to remove a message from the middle of that file.
func (b *batcher) next(limit int) (n int) {
	limit = min(limit, len(b.pending))
	for b.late != nil && n < limit && b.pending[n].d.number <= b.last+1 {
		b.last = max(b.last, b.pending[n].d.number)
		n++
	}
	if n == limit || (n > 0 && b.mayHold(b.pending[n].d.number)) {
		return n
	}
	b.last = b.pending[limit-1].d.number
	return limit
}

// mayHold reports whether the acknowledgements with this delivery number or a higher one may wait for the next batch.
func (b *batcher) mayHold(number uint64) bool {
	if b.held <= b.last {
		b.held = number
		b.heldSince = time.Now()
	}
	return time.Since(b.heldSince) < maxAckWait
}

// answered notes that the driver has answered a call.
func (b *batcher) answered() {
	b.mu.Lock()
	b.calls--
	if b.calls == 0 && b.late != nil {
		b.late.Stop()
		b.isLate = false
	}
	due := b.due()
	b.mu.Unlock()
	if due {
		b.ready.Signal()
	}
}

// offer queues a batch and returns true, unless the backlog is full.
func (b *batcher) offer(batch []settlement) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.pending) >= settleBacklog {
		return false
	}
	b.pending = append(b.pending, batch...)
	b.ready.Signal()
	return true
}

// put queues settlements even if the backlog is full.
func (b *batcher) put(batch []settlement) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.pending = append(b.pending, batch...)
}
