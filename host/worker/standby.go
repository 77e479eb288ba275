package worker

import (
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/guesthand/guesthand/host/policy"
)

// A message whose handler cannot take it now must not occupy a slot that another job could use. A few such messages
// of each job wait on standby, without a slot, so that the handler is never idle. The others go back to the broker and
// return one after the other.

const (
	// slotWait is how long a message may wait in its slot if no other job needs that. A run that takes longer counts
	// as long.
	slotWait = time.Second
	// standbyWait is how long a message stays on standby. Then another host may have it.
	standbyWait = 5 * time.Second
	// maxStandby is the most messages of one job on standby, and the most that a fair queue sorts at a time.
	maxStandby = 256
	// maxStandbyBytes is roughly the most payload on standby, of all jobs together.
	maxStandbyBytes = 64 << 20

	// passing is how many messages of one job a queue handles each second, run or put back, so that the messages of
	// other jobs behind them are soon reached.
	passing = 2000
	// returning is how many of them return from the broker each second while the handler takes none. They return in
	// groups every returnStep. Each return costs the broker a few operations.
	returning  = 100
	returnStep = 250 * time.Millisecond
	// longestRest is when a message returns at the latest, because the handler may be free by then. A handler with a
	// rate does not become faster, so its messages may stay away for longer. Otherwise more of them would return each
	// second the more there are.
	longestRest      = 2 * time.Minute
	longestRatedRest = time.Hour
)

// turn is permission to run, which a message got while it was on standby.
type turn struct {
	leave func()
	taken chan struct{} // closed once a slot has the message, or the queue put it back
}

// admit gets what a run needs: the handler's concurrency and rate, a share of the queue's slots, and for a suspect its
// turn. If the result is admitted, leave must be called after the run; it may be nil. leaveTurn is nil unless the message
// got all that on standby.
func (a *attempt) admit(ctx context.Context, now time.Time, leaveTurn func()) (leave func(), p progress) {
	q, g := a.q, a.q.worker.gates.of(a.plugin.Handler())
	a.gate = g
	g.seenOn(q)
	single := q.config().Handler != ""
	switch d := a.paused(now); {
	case d > slotWait && (single || q.worker.Pauses.left(q.name, "", now) > 0):
		// This host does not receive. Other hosts may have the message, or this one after a resume.
		if !q.fair.restFor(ctx, a.d, slotWait) {
			q.putBack(a.d, spread(0))
		}
		return nil, released
	case d > slotWait:
		a.putBackInTurn(ctx, min(d, pauseCheck), 0)
		return nil, released
	case ctx.Err() != nil:
		q.putBack(a.d, 0)
		return nil, released
	case leaveTurn != nil:
		return leaveTurn, admitted
	}
	suspect := policy.Suspect(a.message.Tally)
	if !suspect {
		if leave, ok := a.tryTurn(now); ok {
			return leave, admitted
		}
	}
	lag := a.d.seat.Load() == nil && g.putBacksLag(now) // a message with a seat would go to its subqueue at once
	if single || a.d.alone || g.standbyFull(len(a.d.Payload), now) && (lag || g.perSecond(now) >= passing) {
		return a.waitInSlot(ctx, suspect, single)
	}
	if !a.waitOnStandby(ctx, suspect) {
		a.putBackInTurn(ctx, time.Second, g.perSecond(time.Now()))
	}
	return nil, released
}

// paused returns how long this host takes no message of the job.
func (a *attempt) paused(now time.Time) time.Duration {
	return max(a.gate.paused(now), a.q.worker.Pauses.left(a.q.name, a.job, now))
}

// putBackInTurn puts a message back, uncounted, for at least so long. runs is how many messages of its job start each
// second meanwhile.
func (a *attempt) putBackInTurn(ctx context.Context, least time.Duration, runs float64) {
	if a.q.fair.restFor(ctx, a.d, min(least, standbyWait)) {
		return
	}
	if !a.awaitPutBack(ctx, runs) {
		a.q.putBack(a.d, 0)
		return
	}
	g, longest := a.gate, longestRest
	if g.limits.Load().tokens != nil {
		longest = longestRatedRest
	}
	a.q.putBack(a.d, g.returns.next(time.Now(), least, longest, max(returning, 1.25*runs)))
}

// awaitPutBack waits until the job may put back one more message. It returns false if the queue stops.
func (a *attempt) awaitPutBack(ctx context.Context, runs float64) bool {
	if a.d.claim != nil { // or the messages behind it would wait too
		a.d.claim.Quit()
	}
	a.gate.putBackRate.SetLimit(rate.Limit(max(passing-runs, returning)))
	return a.gate.putBackRate.Wait(ctx) == nil
}

// putBacksLag reports whether the next put-back would wait longer than returnStep. Then the message should wait for a
// run instead. Otherwise such messages could fill hundreds of slots for seconds, while their handler is idle.
func (g *gate) putBacksLag(now time.Time) bool {
	return -g.putBackRate.TokensAt(now) > float64(g.putBackRate.Limit())*returnStep.Seconds()
}

// waitInSlot waits for a turn without giving up the slot. That is right if no other job needs the slot: the queue has
// a single handler, or the handler takes messages as fast as they could be put back. It is also right if put-backs lag.
// A suspect that must be the only one held cannot go on standby either.
func (a *attempt) waitInSlot(ctx context.Context, suspect, single bool) (leave func(), p progress) {
	waiting, cancel := context.WithTimeout(ctx, slotWait)
	defer cancel()
	leave, ok := a.waitTurn(waiting, suspect)
	g := a.gate
	switch {
	case ok && a.d.lost.Load():
		g.limits.Load().refund()
		leave()
		return nil, retry
	case ok:
		return leave, admitted
	case ctx.Err() != nil:
		a.q.putBack(a.d, 0)
	case !single, suspect, g.paused(time.Now()) > 0:
		a.putBackInTurn(ctx, time.Second, g.perSecond(time.Now()))
	default:
		<-waiting.Done() // waitTurn returns early if the rate allows no run in this time
		return nil, retry
	}
	return nil, released
}

// waitOnStandby lets a message wait for its turn without a slot. It returns false if enough messages of the job do so
// already. If it returns true, the caller must not touch the message any more.
func (a *attempt) waitOnStandby(ctx context.Context, suspect bool) bool {
	q, d, g := a.q, a.d, a.gate
	size := int64(len(d.Payload))
	// In a fair queue, each customer has one message here, so that they get their turns.
	seated := d.seat.Load() != nil && g.standby.Load() < maxStandby && g.standbyBytes.Load()+size <= maxStandbyBytes
	if !seated && g.standbyFull(int(size), time.Now()) {
		return false
	}
	q.fair.block(d)
	g.standby.Add(1)
	g.standbyBytes.Add(size)
	q.standby.Go(func() {
		defer g.standby.Add(-1)
		defer g.standbyBytes.Add(-size)
		waiting, cancel := context.WithTimeout(ctx, standbyWait)
		defer cancel()
		d.callOnStop(cancel)
		leave, ok := a.waitTurn(waiting, suspect)
		if ok && q.offer(d, leave) {
			return
		}
		if ok {
			g.limits.Load().refund()
			leave()
		}
		if !a.dropLost() {
			a.putBackInTurn(ctx, time.Second, g.perSecond(time.Now()))
		}
	})
	return true
}

// offer gives a message whose turn has come to the next free slot. It returns false if the queue stops, or if no slot
// is free for long: then another queue can make better use of the turn.
func (q *queue) offer(d *delivery, leave func()) bool {
	t := &turn{leave: leave, taken: make(chan struct{})}
	q.mu.Lock()
	if q.stopped {
		q.mu.Unlock()
		return false
	}
	d.turn = t
	at := slices.IndexFunc(q.backlog, func(o *delivery) bool { return o.turn == nil })
	if at < 0 {
		at = len(q.backlog)
	}
	q.backlog = slices.Insert(q.backlog, at, d)
	q.wakeOne()
	q.mu.Unlock()
	timer := time.NewTimer(slotWait)
	defer timer.Stop()
	select {
	case <-t.taken:
		return true
	case <-timer.C:
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	at = slices.Index(q.backlog, d)
	if at < 0 {
		return true
	}
	q.backlog = slices.Delete(q.backlog, at, at+1)
	d.turn = nil
	return false
}

// tryTurn gets what a run needs, if it is available at once.
func (a *attempt) tryTurn(now time.Time) (leave func(), ok bool) {
	unshare, ok := a.q.tryShare(a.gate, a.job, now)
	if !ok || a.gate.open() {
		return unshare, ok
	}
	entered, ok := a.gate.tryEnter(now)
	if !ok {
		if unshare != nil {
			unshare()
		}
		return nil, false
	}
	return both(entered.leave, unshare), true
}

// waitTurn waits for what a run needs, until ctx ends.
func (a *attempt) waitTurn(ctx context.Context, suspect bool) (leave func(), ok bool) {
	if !suspect {
		return a.waitLimits(ctx)
	}
	s := &a.q.worker.suspects
	enter := s.enter
	if a.d.alone {
		enter = func(ctx context.Context) (func(), bool) { return s.enterAlone(ctx, a.d) }
	}
	leaveSuspects, ok := enter(ctx)
	if !ok {
		return nil, false
	}
	leaveLimits, ok := a.waitLimits(ctx)
	if !ok {
		if a.d.alone {
			s.add(a.d)
		}
		leaveSuspects()
		return nil, false
	}
	return both(leaveLimits, leaveSuspects), true
}

// waitLimits waits for the handler's own limits and for a share of the queue's slots. While it waits for one, it does
// not hold the other: the handler may have messages in other queues, and the queue has other jobs.
func (a *attempt) waitLimits(ctx context.Context) (leave func(), ok bool) {
	for {
		entered, ok := a.gate.enter(ctx)
		if !ok {
			return nil, false
		}
		if unshare, ok := a.q.tryShare(a.gate, a.job, time.Now()); ok {
			return both(entered.leave, unshare), true
		}
		entered.undo()
		unshare, ok := a.q.waitShare(ctx, a.gate, a.job)
		if !ok {
			return nil, false
		}
		if entered, ok = a.gate.tryEnter(time.Now()); ok {
			return both(entered.leave, unshare), true
		}
		if unshare != nil {
			unshare()
		}
	}
}

// both returns a function that calls one and, unless it is nil, two.
func both(one, two func()) func() {
	if two == nil {
		return one
	}
	return func() { one(); two() }
}

// tryShare takes one of the slots that any job may have, which are all but the last. As long as other jobs may come, the
// last slot is only for jobs whose runs are short or that have none.
func (q *queue) tryShare(g *gate, job string, now time.Time) (unshare func(), ok bool) {
	if q.shared == nil {
		return nil, true
	}
	select {
	case q.shared <- struct{}{}:
		return q.unshare, true
	default:
		return nil, !g.long(now) || !q.othersMayCome(job)
	}
}

// waitShare is tryShare until ctx ends.
func (q *queue) waitShare(ctx context.Context, g *gate, job string) (unshare func(), ok bool) {
	if unshare, ok = q.tryShare(g, job, time.Now()); ok {
		return unshare, true
	}
	select {
	case q.shared <- struct{}{}:
		return q.unshare, true
	case <-ctx.Done():
		return nil, false
	}
}

// othersMayCome reports whether there is another handler whose messages came to this queue, or to no queue yet.
func (q *queue) othersMayCome(job string) bool {
	for other := range q.worker.Plugins.Jobs() {
		if other != job && q.worker.gates.mayComeTo(q, other) {
			return true
		}
	}
	return false
}

// schedule spreads out the return of messages that were put back: the more there are, the longer each stays away.
type schedule struct {
	mu     sync.Mutex
	latest int64 // when the last one returns, in ticks
}

// over reports whether all of them have returned.
func (s *schedule) over(now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.latest < ticks(now)
}

// next returns how long one more message stays away: at least so long, and until after those before it. If that is
// longer than longest, the message returns among the first again.
func (s *schedule) next(now time.Time, least, longest time.Duration, perSecond float64) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	first := ticks(now.Add(least))
	s.latest = max(first, s.latest+int64(float64(time.Second)/perSecond))
	if s.latest > ticks(now.Add(longest)) {
		s.latest = first
	}
	step := int64(returnStep)
	group := (s.latest + step - 1) / step * step
	return time.Duration(group - ticks(now))
}
