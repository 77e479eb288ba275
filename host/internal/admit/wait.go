package admit

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/clock"
)

// A message that may not run must not occupy a slot that another one could use. A few such messages are held in this host,
// without a slot, so that their handler is never idle. The others go back to the broker. In a fair queue they are set aside
// there, together with the other messages of their customer.

const (
	// slotWait is how long a message may wait in its slot if no other job needs that. A run that takes longer counts
	// as long.
	slotWait = time.Second
	// standbyWait is how long a message is held, unless its rule says otherwise. Then another host may have it.
	standbyWait = 5 * time.Second
	// maxHeld is the most messages that are held in one line, and the most that a fair queue sorts at a time. If the host
	// dies, they count as stalled.
	maxHeld = 256
	// maxHeldBytes is roughly the most payload in all lines of a host together, and the most that a fair queue sorts.
	maxHeldBytes = 64 << 20
)

// kept is a place that a message got while it was held.
type kept struct {
	rule  int
	place Place
	taken chan struct{} // closed once a slot has the message, or the queue has stopped
}

// wait carries out the answer of a rule.
func (s *Slot) wait(ctx context.Context, m *Message, rule int, w *Wait) Progress {
	r := s.r
	m.waits(w.Why)
	if w.Needless {
		return Needless
	}
	if ctx.Err() != nil {
		r.PutBack(m, 0)
		return Gone
	}
	m.gateLevel().waited.Store(clock.Ticks(time.Now()))
	if w.Own {
		r.fair.pass(m)
	}
	switch {
	case w.inSlot:
		waiting, cancel := context.WithTimeout(ctx, slotWait)
		defer cancel()
		if place, ok := w.Hold(waiting); ok {
			s.places[rule] = place
			return Again
		}
	case w.asideFirst && r.setAside(ctx, m, w), w.Hold != nil && r.hold(ctx, m, rule, w):
		return Gone
	}
	r.sendAway(ctx, m, w)
	return Gone
}

// fits reports whether one more message may be held in a line. Each line may have one, whatever its size.
func (r *Room) fits(line *atomic.Int64, m *Message, seated bool) bool {
	n, most := line.Load(), int64(maxHeld)
	if seated { // one for each customer, or some would never get their turn
		most += maxSubqueues
	}
	return n == 0 || n < most && r.host.bytes.Load()+int64(len(m.Payload)) <= maxHeldBytes
}

// hold lets a message wait without a slot. It returns false if the room is full, or the message must be alone. If it
// returns true, the caller must not touch the message any more.
func (r *Room) hold(ctx context.Context, m *Message, rule int, w *Wait) bool {
	line, size := cmp.Or(w.line, &r.lines[rule]), int64(len(m.Payload))
	if m.alone || !r.fits(line, m, m.seat.Load() != nil) { // the crash of another suspect would count against it
		return false
	}
	r.fair.block(m)
	line.Add(1)
	r.host.bytes.Add(size)
	r.holds.Go(func() {
		defer line.Add(-1)
		defer r.host.bytes.Add(-size)
		waiting, cancel := context.WithTimeout(ctx, cmp.Or(w.For, standbyWait))
		defer cancel()
		m.Owner.OnStop(cancel)
		place, woken := w.Hold(waiting)
		if woken && r.offer(m, rule, place, w.RunsNeedIt) {
			return
		}
		if place != nil {
			place(false)
		}
		if !r.o.DropLost(m) {
			r.sendAway(ctx, m, w)
		}
	})
	return true
}

// offer gives a message that was woken to the next free slot. It returns false if the queue stops. It also does if the
// message has a place and no slot is free for long: then another queue can make better use of the place.
func (r *Room) offer(m *Message, rule int, place Place, runsNeedIt bool) bool {
	var k *kept
	if place != nil {
		k = &kept{rule: rule, place: place, taken: make(chan struct{})}
	}
	keeps, ok := r.toFront(m, k, runsNeedIt)
	if !keeps {
		return ok
	}
	timer := time.NewTimer(slotWait)
	defer timer.Stop()
	select {
	case <-k.taken:
		return true
	case <-timer.C:
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	at := slices.Index(r.backlog, m)
	if at < 0 || m.kept != k { // a slot took it, and it may have been held and woken once more
		return true
	}
	r.backlog = slices.Delete(r.backlog, at, at+1)
	m.kept = nil
	return false
}

// toFront puts a message at the front of the backlog, unless the queue stops. Messages with a place come first, then the
// others that were woken, each in their order. It reports whether the message keeps a place.
func (r *Room) toFront(m *Message, k *kept, runsNeedIt bool) (keeps, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.stopped {
		return false, false
	}
	at := 0
	for at < len(r.backlog) && r.backlog[at].kept != nil {
		at++
	}
	if k != nil && runsNeedIt && at >= r.idle {
		k.place(false) // under the lock: afterwards a slot may have the message
		k = nil
	}
	for k == nil && at < len(r.backlog) && r.backlog[at].woken {
		at++
	}
	m.kept, m.woken = k, true
	r.backlog = slices.Insert(r.backlog, at, m)
	r.wakeOne()
	return k != nil, true
}

// sendAway returns a message that cannot wait in this host to the broker.
func (r *Room) sendAway(ctx context.Context, m *Message, w *Wait) {
	switch {
	case r.setAside(ctx, m, w):
	case w.delay != nil:
		r.PutBack(m, w.delay(ctx))
	case w.Until.IsZero():
		r.PutBack(m, m.inTurn(ctx, time.Second, m.gate.perSecond(time.Now())))
	default:
		r.PutBack(m, max(time.Until(w.Until), returnStep))
	}
}

// setAside sets a message of a fair queue aside with the others of its customer, and reports whether it did.
func (r *Room) setAside(ctx context.Context, m *Message, w *Wait) bool {
	return r.fair != nil && r.fair.rest(m, func() {
		if w.aside != nil {
			w.aside(ctx)
			return
		}
		clock.Sleep(ctx, min(max(time.Until(w.Until), slotWait), standbyWait))
	})
}
