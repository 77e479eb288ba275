package worker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
)

const (
	// settleBudget is how long one settlement may take, with all its tries. When the queue stops, the same time bounds all
	// remaining settlements together.
	settleBudget = 30 * time.Second
	// settleBatch is the largest number of settlements in one call to the driver. It is large because a busy broker takes
	// milliseconds to answer even a small batch, and the slots would wait for it.
	settleBatch = 512
	// settleCalls is how many calls to the driver one batcher may have in flight.
	settleCalls = 2
	// settleBacklog is how many settlements may wait in a batcher. When it is full, the slots wait for the broker.
	settleBacklog = 2 * settleBatch
)

// settlement is a verdict on its way to the broker.
type settlement struct {
	drivers.Settlement
	d *delivery
	// endsAttempt is false if the settlement only puts the message back. Then the attempt is neither counted nor recorded.
	endsAttempt bool
	// merged is true if the settlement acknowledges a message because another message does its work.
	merged bool

	err   error     // the error of the last try, if that has failed
	until time.Time // when the settlement is given up; set at the first try
}

// settleHooks connect a settler to its queue.
type settleHooks struct {
	// before stores what must be stored before the broker gets a batch. It returns nil, or an error for each settlement.
	before func(batch []settlement, until time.Time) []error
	// refused may return another settlement in place of one that the broker can never carry out.
	refused func(settlement, error) (settlement, bool)
	// done is called exactly once for each settlement. The error is nil if the broker has confirmed the settlement.
	done func(s *settlement, err error, now time.Time)
}

// settler hands settlements to the driver in batches, and does not wait for a batch to fill up.
//
// Acknowledgements have their own batcher, because they are fast and common, and must not wait for the extra writes of a retry.
// Settlements that fail move to another batcher and are tried again from there, so a dead letter that the broker does not take
// holds up no other settlement.
type settler struct {
	settleHooks
	queue                drivers.Queue
	leases               *leases
	acks, others, failed batcher
	inOrder              batcher // has only one call in flight, so its settlements keep their order
	senders, retrying    sync.WaitGroup
	// end is when all settlements are given up, in clock.Ticks. It is 0 until the queue stops.
	end    atomic.Int64
	meters settleMeters
}

func newSettler(q drivers.Queue, l *leases, hooks settleHooks) *settler {
	s := &settler{queue: q, leases: l, settleHooks: hooks}
	for _, b := range []*batcher{&s.acks, &s.others, &s.failed, &s.inOrder} {
		b.ready.L = &b.mu
		b.room.L = &b.mu
	}
	s.acks.enableCollecting()
	for range settleCalls {
		s.senders.Go(func() { s.work(&s.acks) })
		s.senders.Go(func() { s.work(&s.others) })
	}
	s.senders.Go(func() { s.work(&s.inOrder) })
	s.retrying.Go(s.retry)
	return s
}

// add queues one settlement. It blocks while too many settlements wait for the broker.
func (s *settler) add(one settlement) {
	if one.Verdict == drivers.Ack {
		s.acks.add(&one)
		return
	}
	s.others.add(&one)
}

// addInOrder queues a settlement that must not overtake earlier ones. It never waits.
func (s *settler) addInOrder(one settlement) {
	s.inOrder.put([]settlement{one})
	s.inOrder.ready.Signal()
}

// finishBy sets the time at which all remaining settlements are given up, so that the host can stop although its broker is
// unreachable. If finishBy is called several times, the earliest time counts.
func (s *settler) finishBy(t time.Time) {
	for {
		old := s.end.Load()
		if (old != 0 && old <= clock.Ticks(t)) || s.end.CompareAndSwap(old, clock.Ticks(t)) {
			return
		}
	}
}

// deadline returns when a settlement that begins now is given up.
func (s *settler) deadline() time.Time {
	now := time.Now()
	budget := settleBudget
	end := s.end.Load()
	if end != 0 {
		budget = min(budget, time.Duration(end-clock.Ticks(now)))
	}
	return now.Add(budget)
}

// close waits until each queued settlement is confirmed or given up. No settlement may be added afterwards.
func (s *settler) close() {
	s.finishBy(time.Now().Add(settleBudget))
	s.acks.close()
	s.others.close()
	s.inOrder.close()
	s.senders.Wait()
	s.failed.close()
	s.retrying.Wait()
}

// work sends the batches of one batcher until that batcher is closed.
func (s *settler) work(b *batcher) {
	batch := make([]settlement, 0, settleBatch)
	var c call
	for {
		batch = b.take(batch[:0], settleBatch)
		if len(batch) == 0 {
			return
		}
		s.send(&c, batch)
		b.answered()
		clear(batch)
		c.reset()
	}
}

// send settles a batch, and moves the settlements that fail to the batcher failed. If that batcher is full, send keeps trying
// by itself. Its own batcher then fills up, and the slots wait.
func (s *settler) send(c *call, batch []settlement) {
	until := s.deadline()
	for wait := stage.FirstWait; ; wait = min(2*wait, stage.LongestWait) {
		batch = append(batch[:0], s.try(c, batch, until)...)
		if len(batch) == 0 || s.failed.offer(batch) {
			return
		}
		time.Sleep(min(wait, time.Until(until)))
	}
}

// retry repeats failed settlements until they are given up. Repeating a settlement does no harm, and a message that remains
// unsettled only runs once more.
func (s *settler) retry() {
	var all []settlement
	var c call
	for wait := stage.FirstWait; ; wait = min(2*wait, stage.LongestWait) {
		all = s.failed.take(all[:0], 2*settleBacklog)
		if len(all) == 0 {
			return
		}
		time.Sleep(min(wait, time.Until(latest(all))))
		for batch := range slices.Chunk(all, settleBatch) {
			again := s.try(&c, batch, latest(batch))
			if len(again) < len(batch) {
				wait = stage.FirstWait
			}
			s.failed.put(again)
		}
		s.failed.answered()
		clear(all)
		c.reset()
	}
}

// latest returns the latest time at which a settlement of the batch is given up.
func latest(batch []settlement) (t time.Time) {
	for _, one := range batch {
		t = clock.Later(t, one.until)
	}
	return t
}

// call has the buffers for one call to the driver. Each goroutine reuses its own buffers.
type call struct {
	ss      []drivers.Settlement
	asked   []settlement
	settled []*delivery
	again   []settlement
}

// reset empties the buffers, so that they keep no message in memory.
func (c *call) reset() {
	clear(c.ss)
	clear(c.asked)
	clear(c.settled)
	clear(c.again)
	c.ss = c.ss[:0]
	c.asked = c.asked[:0]
	c.settled = c.settled[:0]
	c.again = c.again[:0]
}

// try calls the driver once, and returns the settlements that should be tried again. The returned slice is valid until the next
// use of c. until is when the settlements are given up that are tried for the first time.
func (s *settler) try(c *call, batch []settlement, until time.Time) []settlement {
	c.reset()
	now := time.Now()
	for i := range batch {
		one := &batch[i]
		// After the end of its lease, another worker may have the message. Then only a success may still be settled. A merged
		// message is no success, because the other worker may merge further messages into it.
		if (one.Verdict != drivers.Ack || one.merged) && !one.d.Lasts(now) {
			s.giveUp(one, lostBefore(one.err))
			continue
		}
		if one.until.IsZero() {
			one.until = until
		}
		c.asked = append(c.asked, *one)
	}
	s.prepare(c, until)
	if len(c.asked) == 0 {
		return c.again
	}
	for i := range c.asked {
		c.asked[i].d.settling.Store(true)
		c.ss = append(c.ss, c.asked[i].Settlement)
	}
	ctx, cancel := context.WithDeadline(context.Background(), until)
	began := s.meters.calls.Begin()
	errs := s.queue.Settle(ctx, c.ss)
	s.meters.calls.End()
	cancel()
	now = time.Now()
	for i := range c.asked {
		s.meters.note(c.asked[i].Verdict, began, errs[i])
		s.answer(c, &c.asked[i], errs[i], now.Add(time.Duration(i))) // the ledger keeps the order of runs by their times
	}
	s.leases.remove(c.settled...)
	return c.again
}

// prepare calls the hook before, and removes from the call each settlement for which the hook has failed. Such a settlement is
// tried again for as long as its lease lasts. Otherwise a store that stays full would make the message run again and again.
func (s *settler) prepare(c *call, until time.Time) {
	errs := s.before(c.asked, until)
	for i, err := range slices.Backward(errs) {
		if err != nil {
			if c.asked[i].d.Lasts(time.Now()) {
				c.asked[i].until = s.deadline()
			}
			s.answer(c, &c.asked[i], err, time.Now())
			c.asked = slices.Delete(c.asked, i, i+1)
		}
	}
}

// answer handles the broker's answer to one settlement.
func (s *settler) answer(c *call, one *settlement, err error, now time.Time) {
	switch {
	case err == nil:
		s.done(one, nil, now)
		c.settled = append(c.settled, one.d)
	case drivers.Refused(err):
		other, ok := s.refused(*one, err)
		if !ok {
			s.giveUp(one, err)
			return
		}
		other.err = err
		one.d.settling.Store(false)
		c.again = append(c.again, other)
	case errors.Is(err, drivers.ErrLeaseLost), errors.Is(err, drivers.ErrClosed), !now.Before(one.until):
		s.giveUp(one, err)
	default:
		one.err = err
		one.d.settling.Store(false)
		c.again = append(c.again, *one)
	}
}

// lostBefore returns the error for a settlement whose lease ended before the broker confirmed it. cause is the error of the
// last try, or nil.
func lostBefore(cause error) error {
	if cause == nil {
		return drivers.ErrLeaseLost
	}
	return fmt.Errorf("%w, before that: %w", drivers.ErrLeaseLost, cause)
}

func (s *settler) giveUp(one *settlement, err error) {
	s.done(one, err, time.Now())
	s.leases.remove(one.d)
}
