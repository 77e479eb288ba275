package admit

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/clock"
)

// A message that may not run must not occupy a slot that another message could use. A few waiting messages are held in
// this host without a slot, so that their handler is never idle. The other waiting messages are put back to the broker.
// A fair queue moves them to a subqueue at the broker, together with the other messages of their customer.

const (
	// slotWait is how long a message may wait in its slot if no other job needs the slot. A run that takes longer than
	// slotWait counts as a long run.
	slotWait = time.Second
	// standbyWait is how long a message is held without a slot, unless its rule says otherwise. After that the message
	// is put back, so that another host can run it.
	standbyWait = 5 * time.Second
	// maxHeld is the most messages that are held for one reason, and the most that a fair queue prefetches. The number
	// is bounded because all held messages count as stalled if the host dies.
	maxHeld = 256
	// maxHeldBytes roughly bounds the total payload of all messages that rules hold on this host. It also bounds the
	// payload that one fair queue prefetches. Memory.heldBound lowers it on a small host.
	maxHeldBytes = 64 << 20
	// The messages of plans' handlers that are larger than smallPayload leave half of that bound to others.
	smallPayload = 32 << 10
)

// reservation is a Place that a message acquired while it was held, and keeps until a slot takes the message.
type reservation struct {
	rule  int
	place Place
	taken chan struct{} // closed once a slot has the message, or the message has lost the place
}

// wait holds the message or puts it back, as the answer w of a rule says.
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
	m.line = lineKey{lineOf(m, w), w.Cause, m.gate}
	s.beginWait(m.line, w.inSlot)
	m.gateLevel().waited.Store(clock.Ticks(time.Now()))
	if w.Own {
		r.fair.pass(m)
	}
	switch {
	case w.inSlot:
		waiting, cancel := context.WithTimeout(ctx, slotWait)
		defer cancel()
		if w.Why == Turn {
			defer r.block(contest{m.gate, rule})()
		}
		if place, ok := w.Hold(waiting); ok {
			s.places[rule] = place
			return Again
		}
	case w.preferSubqueue && r.setAside(ctx, m, w), w.Hold != nil && r.hold(ctx, m, rule, w):
		return Gone
	}
	r.returnToBroker(ctx, m, w)
	return Gone
}

// beginWait notes that the slot's message may not run, until endWait is called. A message that waits in its slot stays in its
// line while the rules are asked again. It needs no waking, because that happens after slotWait anyway.
func (s *Slot) beginWait(line lineKey, inSlot bool) {
	s.endWait()
	s.r.waitingSlots.Add(1)
	if !inSlot {
		line = lineKey{}
	}
	s.leaveLine = s.r.lines.join(line, func() {})
}

func (s *Slot) endWait() {
	if s.leaveLine != nil {
		s.leaveLine()
		s.leaveLine = nil
		s.r.waitingSlots.Add(-1)
	}
}

// contest is the places of one rule for one job.
type contest struct {
	gate *gate
	rule int
}

// block notes that a slot waits for a place, until the returned function is called. Meanwhile, woken messages keep such places only if
// slots are free for them. Otherwise they would wait for the slots, and the slots for their places.
func (r *Room) block(c contest) (unblock func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.blocked[c]++
	for at := r.idle; at < len(r.backlog) && r.backlog[at].woken; at++ {
		if m := r.backlog[at]; m.reserved != nil && c == (contest{m.gate, m.reserved.rule}) {
			m.reserved.place(false)
			close(m.reserved.taken)
			m.reserved = nil
		}
	}
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.blocked[c]--; r.blocked[c] == 0 {
			delete(r.blocked, c)
		}
	}
}

// fits reports whether one more message may be held, given the counter of the messages that are held for the same
// reason. The first message always fits, whatever its size.
func (r *Room) fits(heldCount *atomic.Int64, m *Message, inFair bool) bool {
	n := heldCount.Load()
	maximum := int64(maxHeld)
	if inFair { // A fair queue must be able to hold one message of each customer, or some customers would never get their turn.
		maximum += maxSubqueues
	}
	bytes := r.memory.heldBound()
	if len(m.Payload) > smallPayload && m.Handler.Plan != "" {
		bytes /= 2
	}
	return n == 0 || n < maximum && r.host.bytes.Load()+int64(len(m.Payload)) <= bytes
}

// hold lets a message wait in this host without a slot. It returns false if the room is full, or if the message is a
// suspect that must not be held. If hold returns true, the caller must not touch the message any more.
func (r *Room) hold(ctx context.Context, m *Message, rule int, w *Wait) bool {
	heldCount := cmp.Or(w.heldCount, &r.heldCounts[rule])
	size := int64(len(m.Payload))
	if m.alone || !r.fits(heldCount, m, m.fairEntry.Load() != nil) {
		// If a suspect were held, the crash of another suspect would count against it.
		return false
	}
	r.fair.block(m, w.forPlan)
	heldCount.Add(1)
	r.host.bytes.Add(size)
	r.holds.Go(func() {
		defer heldCount.Add(-1)
		defer r.host.bytes.Add(-size)
		waiting, cancel := context.WithTimeout(ctx, cmp.Or(w.For, standbyWait))
		defer cancel()
		m.Owner.OnStop(cancel)
		forget := r.memory.mayEvict(m, cancel)
		leave := r.lines.join(m.line, cancel)
		place, woken := w.Hold(waiting)
		lifted := leave()
		forget()
		if (woken || lifted) && r.offer(m, rule, place, w.RunsNeedIt) {
			return
		}
		if place != nil {
			place(false)
		}
		if !r.o.DropLost(m) {
			r.returnToBroker(ctx, m, w)
		}
	})
	return true
}

// offer gives a held message that may now run to the next free slot. offer returns false if the queue stops. It also
// returns false if the message has a place and no slot becomes free within slotWait, because another queue can then
// make better use of the place.
func (r *Room) offer(m *Message, rule int, place Place, runsNeedIt bool) bool {
	var k *reservation
	if place != nil {
		k = &reservation{rule: rule, place: place, taken: make(chan struct{})}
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
	if at < 0 || m.reserved != k {
		// A slot has taken the message. Since then the message may have been held and woken again, with another
		// reservation.
		return true
	}
	r.backlog = slices.Delete(r.backlog, at, at+1)
	m.reserved = nil
	return false
}

// toFront inserts a woken message at the front of the backlog. Messages with a reservation come first, then the other
// woken messages, each group in its order of arrival. keeps reports whether the message keeps its reservation. ok is
// false if the queue stops.
func (r *Room) toFront(m *Message, k *reservation, runsNeedIt bool) (keeps, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.stopped {
		return false, false
	}
	at := 0
	for at < len(r.backlog) && r.backlog[at].reserved != nil {
		at++
	}
	if k != nil && at >= r.idle && (runsNeedIt || r.blocked[contest{m.gate, k.rule}] > 0) {
		k.place(false) // release the place under the lock, because a slot may take the message right afterwards
		k = nil
	}
	for k == nil && at < len(r.backlog) && r.backlog[at].woken {
		at++
	}
	m.reserved = k
	m.woken = true
	r.backlog = slices.Insert(r.backlog, at, m)
	r.wakeOne()
	return k != nil, true
}

// returnToBroker puts back a message that cannot wait in this host, with the delay that w asks for.
func (r *Room) returnToBroker(ctx context.Context, m *Message, w *Wait) {
	switch {
	case r.setAside(ctx, m, w):
	case w.delay != nil:
		r.PutBack(m, w.delay(ctx))
	case w.Paced:
		r.PutBack(m, m.putBackDelay(ctx, time.Until(w.Until), 0))
	case w.Until.IsZero():
		r.PutBack(m, m.putBackDelay(ctx, time.Second, m.gate.perSecond(time.Now())))
	default:
		r.PutBack(m, max(time.Until(w.Until), returnStep))
	}
}

// setAside moves a message of a fair queue to its customer's subqueue, together with the customer's other messages. It
// reports whether it did so.
func (r *Room) setAside(ctx context.Context, m *Message, w *Wait) bool {
	line := m.line // the message is gone when the function runs
	return r.fair != nil && r.fair.suspend(m, func() {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer r.lines.join(line, cancel)()
		if w.awaitResume != nil {
			w.awaitResume(ctx)
			return
		}
		clock.Sleep(ctx, min(max(time.Until(w.Until), slotWait), standbyWait))
	})
}
