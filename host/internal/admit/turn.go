package admit

import (
	"context"
	"time"

	"github.com/guesthand/guesthand/host/internal/policy"
)

// turn is the rule for what a run needs from this host: the handler's concurrency and rate, a share of the queue's slots,
// and for a suspect its turn. A few messages of each job wait for that on standby, without a slot.
func (r *Room) turn(_ context.Context, m *Message, now time.Time) (Place, *Wait) {
	suspect := policy.Suspect(m.Carry.Tally)
	if !suspect {
		if place, ok := r.tryTurn(m, now); ok {
			return place, nil
		}
	}
	g, single, seated := m.gate, r.o.Config().Handler != "", m.seat.Load() != nil
	w := &Wait{Why: Turn, For: m.standbyFor(now), line: &m.gateLevel().standby}
	w.Hold = func(ctx context.Context) (Place, bool) {
		place, ok := r.waitTurn(ctx, m, suspect)
		if !ok && single && !suspect && g.paused(time.Now()) == 0 { // nothing else could use the slot, so it stays
			<-ctx.Done() // waitTurn returns early if the rate allows no run in this time
			return nil, true
		}
		return place, ok
	}
	fits := r.fits(w.line, m, false)
	full := !fits || g.hasEnough(m.level, now)
	lag := !seated && g.putBacksLag(now) // a message with a seat would go to its subqueue at once
	// The message keeps its slot if no other job needs that: the queue has a single handler, or the handler takes messages
	// as fast as they could be put back. It also does if put-backs lag, or if it is a suspect that must be the only one held.
	w.inSlot = single || m.alone || full && (lag || g.perSecond(now) >= passing)
	// In a fair queue, each customer has one message on standby, so that they get their turns.
	if !w.inSlot && full && (!seated || !fits) {
		w.Hold = nil
	}
	return nil, w
}

// tryTurn gets what a run needs, if it is available at once.
func (r *Room) tryTurn(m *Message, now time.Time) (leave Place, ok bool) {
	unshare, ok := r.tryShare(m, now)
	if !ok || m.gate.open() {
		return unshare, ok
	}
	entered, ok := m.gate.tryEnter(now)
	if !ok {
		if unshare != nil {
			unshare(false)
		}
		return nil, false
	}
	return both(entered.leave, unshare), true
}

// waitTurn waits for what a run needs, until ctx ends.
func (r *Room) waitTurn(ctx context.Context, m *Message, suspect bool) (leave Place, ok bool) {
	if !suspect {
		return r.waitGate(ctx, m)
	}
	s := &r.host.suspects
	enter := s.enter
	if m.alone {
		enter = func(ctx context.Context) (Place, bool) { return s.enterAlone(ctx, m) }
	}
	leaveSuspects, ok := enter(ctx)
	if !ok {
		return nil, false
	}
	leaveGate, ok := r.waitGate(ctx, m)
	if !ok {
		if m.alone {
			s.add(m)
		}
		leaveSuspects(false)
		return nil, false
	}
	return both(leaveGate, leaveSuspects), true
}

// waitGate waits for the handler's own limits and for a share of the queue's slots. While it waits for one, it does
// not hold the other: the handler may have messages in other queues, and the queue has other jobs.
func (r *Room) waitGate(ctx context.Context, m *Message) (leave Place, ok bool) {
	for {
		entered, ok := m.gate.enter(ctx, m.level)
		if !ok {
			return nil, false
		}
		if unshare, ok := r.tryShare(m, time.Now()); ok {
			return both(entered.leave, unshare), true
		}
		entered.leave(false)
		unshare, ok := r.waitShare(ctx, m)
		if !ok {
			return nil, false
		}
		if entered, ok = m.gate.tryEnter(time.Now()); ok {
			return both(entered.leave, unshare), true
		}
		if unshare != nil {
			unshare(false)
		}
	}
}

// both returns a place that gives back one and, unless it is nil, two.
func both(one, two Place) Place {
	if two == nil {
		return one
	}
	return func(ran bool) { one(ran); two(ran) }
}

// tryShare takes one of the slots that any job may have, which are all but the last. As long as other jobs may come, the
// last slot is only for jobs whose runs are short or that have none.
func (r *Room) tryShare(m *Message, now time.Time) (unshare Place, ok bool) {
	if r.shared == nil {
		return nil, true
	}
	select {
	case r.shared <- struct{}{}:
		return r.unshare, true
	default:
		return nil, !m.gate.long(now) || !r.othersMayCome(m.Handler.Job)
	}
}

// waitShare is tryShare until ctx ends.
func (r *Room) waitShare(ctx context.Context, m *Message) (unshare Place, ok bool) {
	if unshare, ok = r.tryShare(m, time.Now()); ok {
		return unshare, true
	}
	select {
	case r.shared <- struct{}{}:
		return r.unshare, true
	case <-ctx.Done():
		return nil, false
	}
}

// othersMayCome reports whether there is another handler whose messages came to this queue, or to no queue yet.
func (r *Room) othersMayCome(job string) bool {
	for other := range r.o.Jobs() {
		if other != job && r.host.gates.mayComeTo(r, other) {
			return true
		}
	}
	return false
}
