package admit

import (
	"context"
	"time"

	"github.com/guesthand/guesthand/host/internal/config/policy"
)

// turn is the rule for the resources that a run needs on this host: the handler's concurrency and rate, a share of the
// queue's slots, and for a suspected poison message the exclusive right to run. A few messages of each job wait for
// these resources on standby, which means in this host but without a slot.
func (r *Room) turn(_ context.Context, m *Message, now time.Time) (Place, *Wait) {
	suspect := policy.RunsAlone(&m.Carry)
	if !suspect {
		if place, ok := r.tryTurn(m, now); ok {
			return place, nil
		}
	}
	g := m.gate
	single := r.o.Config().Handler != ""
	inFair := m.fairEntry.Load() != nil
	w := &Wait{Why: Turn, For: m.standbyFor(now), heldCount: &m.gateLevel().standby}
	if l := g.limits.Load(); l.slots != nil || l.tokens != nil {
		w.Cause = ownLimits{r, g.job, l.concurrency, l.rate}
	}
	w.Hold = func(ctx context.Context) (Place, bool) {
		place, ok := r.waitTurn(ctx, m, suspect)
		if !ok && single && !suspect && g.paused(time.Now()) == 0 {
			// The queue has a single handler, so no other job could use the slot. The message keeps waiting in it.
			<-ctx.Done() // waitTurn returns early if the rate allows no run before the deadline, so wait for the deadline here
			return nil, true
		}
		return place, ok
	}
	fits := r.fits(w.heldCount, m, false)
	full := !fits || g.hasEnough(m.level, now)
	// Throttled put-backs do not affect a message of a fair queue, which would go to its subqueue at once.
	lag := !inFair && g.putBacksLag(now)
	// The message keeps its slot if no other job needs the slot: the queue has a single handler, or the handler starts
	// messages as fast as they could be put back. The message also keeps its slot if put-backs are throttled, or if it
	// is a suspect that must be the only one held.
	w.inSlot = single || m.alone || full && lag || g.flooded(full, now)
	// Put the message back if enough are on standby. But in a fair queue each customer may have one message on standby,
	// so that all customers get their turn.
	if !w.inSlot && full && (!inFair || !fits) {
		w.Hold = nil
	}
	return nil, w
}

// tryTurn acquires the handler's concurrency and rate and a share of the queue's slots, if all are available at once.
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

// waitTurn waits until it has acquired all resources of the rule turn, or until ctx ends.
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

// waitGate waits for the handler's own limits and for a share of the queue's slots. It never holds one of the two while
// it waits for the other, because the handler may have messages in other queues, and the queue has other jobs.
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

// both returns a Place that releases the places one and two. two may be nil.
func both(one, two Place) Place {
	if two == nil {
		return one
	}
	return func(ran bool) { one(ran); two(ran) }
}

// tryShare takes one of the slots that any job may use, which are all slots but the last. As long as messages of other
// jobs may arrive, the last slot is reserved for jobs whose runs are short, or that have no run in progress.
func (r *Room) tryShare(m *Message, now time.Time) (unshare Place, ok bool) {
	if r.shared == nil {
		return nil, true
	}
	select {
	case r.shared <- struct{}{}:
		return r.unshare, true
	default:
		return nil, !m.gate.long(now) || !r.othersMayCome(m.Handler.Job) || r.portions.othersHoldShared(m.Handler.Plan)
	}
}

// waitShare is like tryShare, but waits for a shared slot until ctx ends.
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

// othersMayCome reports whether messages of another job than the given one may arrive in this queue.
func (r *Room) othersMayCome(job string) bool {
	for other := range r.o.Jobs() {
		if other != job && r.host.gates.mayComeTo(r, other) {
			return true
		}
	}
	return false
}
