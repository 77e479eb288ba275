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
)

const (
	// settleBudget is how long a settlement may take, retries included. Once the queue stops, it bounds all of them.
	settleBudget = 30 * time.Second
	// settleBatch is the most settlements in one call to the driver, settleCalls how many calls a lane has in
	// flight. A busy broker takes milliseconds to answer, however small the batch: two of 64 held up the slots.
	settleBatch = 512
	settleCalls = 2
	// settleBacklog is how many settlements may wait before the slots wait for the broker.
	settleBacklog = 2 * settleBatch
)

// The first and the longest wait between two tries.
const firstWait, longestWait = 50 * time.Millisecond, 2 * time.Second

// settlement is a verdict on its way to the broker.
type settlement struct {
	drivers.Settlement
	d        *delivery
	reported bool // it ends a run or a message and is reported; false if it only puts a message back
	merged   bool // it acknowledges a message that has not run
	// The fields below are set once the broker has refused it.
	err   error
	until time.Time // when it is given up
}

// settler hands settlements to the driver in batches, without waiting for a batch to fill. Acknowledgements have a
// lane of their own, because they are fast and common and must not wait behind a retry's extra writes. Settlements
// that fail leave their lane and are tried again beside it: a dead letter that the broker refuses must not hold up
// the others.
type settler struct {
	queue  drivers.Queue
	leases *leases
	// done is called exactly once for each settlement, with nil after the broker's confirmation.
	done func(settlement, error)
	// before stores what must outlast a batch. It returns nil, or an error for each settlement. It may be nil.
	before func(batch []settlement, until time.Time) []error
	// keep sees each batch last, just before the broker. It may be nil.
	keep func(batch []settlement)
	// replace may return another settlement for one that the broker can never carry out. It may be nil.
	replace              func(settlement, error) (settlement, bool)
	acks, others, failed lane
	inOrder              lane // with one call at a time
	lanes, retrying      sync.WaitGroup
	// end is when everything must be done, in ticks; 0 until the queue stops.
	end    atomic.Int64
	meters settleMeters
}

func newSettler(q drivers.Queue, l *leases, done func(settlement, error)) *settler {
	s := &settler{queue: q, leases: l, done: done}
	for _, ln := range []*lane{&s.acks, &s.others, &s.failed, &s.inOrder} {
		ln.ready.L, ln.room.L = &ln.mu, &ln.mu
	}
	s.acks.collect()
	for range settleCalls {
		s.lanes.Go(func() { s.work(&s.acks) })
		s.lanes.Go(func() { s.work(&s.others) })
	}
	s.lanes.Go(func() { s.work(&s.inOrder) })
	s.retrying.Go(s.retry)
	return s
}

// add queues one settlement. It waits while the broker is far behind.
func (s *settler) add(one settlement) {
	if one.Verdict == drivers.Ack {
		s.acks.add(one)
		return
	}
	s.others.add(one)
}

// addInOrder queues a settlement that must not overtake earlier ones. It never waits.
func (s *settler) addInOrder(one settlement) {
	s.inOrder.put([]settlement{one})
	s.inOrder.ready.Signal()
}

// finishBy bounds what is still to settle, so that an unreachable broker does not stop the host from stopping. The
// earliest time counts.
func (s *settler) finishBy(t time.Time) {
	for {
		old := s.end.Load()
		if old != 0 && old <= clock.Ticks(t) || s.end.CompareAndSwap(old, clock.Ticks(t)) {
			return
		}
	}
}

// deadline returns when a settlement that begins now is given up.
func (s *settler) deadline() time.Time {
	now, budget := time.Now(), settleBudget
	if end := s.end.Load(); end != 0 {
		budget = min(budget, time.Duration(end-clock.Ticks(now)))
	}
	return now.Add(budget)
}

// close waits until everything queued is settled or given up. Nothing may be added afterwards.
func (s *settler) close() {
	s.finishBy(time.Now().Add(settleBudget))
	s.acks.close()
	s.others.close()
	s.inOrder.close()
	s.lanes.Wait()
	s.failed.close()
	s.retrying.Wait()
}

func (s *settler) work(ln *lane) {
	batch := make([]settlement, 0, settleBatch)
	var c call
	for {
		batch = ln.take(batch[:0], settleBatch)
		if len(batch) == 0 {
			return
		}
		s.carryOut(&c, batch)
		ln.answered()
		clear(batch)
		c.reset()
	}
}

// carryOut settles a batch and hands over to retry what failed. If too much has failed there already, this lane waits,
// and with it the slots.
func (s *settler) carryOut(c *call, batch []settlement) {
	until := s.deadline()
	for wait := firstWait; ; wait = min(2*wait, longestWait) {
		batch = append(batch[:0], s.try(c, batch, until)...)
		if len(batch) == 0 || s.failed.offer(batch) {
			return
		}
		time.Sleep(min(wait, time.Until(until)))
	}
}

// retry tries failed settlements again until their time is up. A settlement may be repeated without harm, and an
// unsettled message only costs another run.
func (s *settler) retry() {
	var all []settlement
	var c call
	for wait := firstWait; ; wait = min(2*wait, longestWait) {
		all = s.failed.take(all[:0], 2*settleBacklog)
		if len(all) == 0 {
			return
		}
		time.Sleep(min(wait, time.Until(latest(all))))
		for batch := range slices.Chunk(all, settleBatch) {
			again := s.try(&c, batch, latest(batch))
			if len(again) < len(batch) {
				wait = firstWait
			}
			s.failed.put(again)
		}
		s.failed.answered()
		clear(all)
		c.reset()
	}
}

func latest(batch []settlement) (t time.Time) {
	for _, one := range batch {
		if one.until.After(t) {
			t = one.until
		}
	}
	return t
}

// call holds the lists of one call to the driver. Each goroutine reuses its own.
type call struct {
	ss      []drivers.Settlement
	asked   []settlement
	settled []*delivery
	again   []settlement
}

// reset empties the lists and releases what they point to.
func (c *call) reset() {
	clear(c.ss)
	clear(c.asked)
	clear(c.settled)
	clear(c.again)
	c.ss, c.asked, c.settled, c.again = c.ss[:0], c.asked[:0], c.settled[:0], c.again[:0]
}

// try asks the driver once and returns the settlements that are worth another try. They belong to c until its next
// use. until is when settlements that have not failed before are given up.
func (s *settler) try(c *call, batch []settlement, until time.Time) []settlement {
	c.reset()
	now := time.Now()
	for _, one := range batch {
		// Another worker may have the message by now. Then only a success is still true: a message that was
		// merged here may stand for others there.
		if (one.Verdict != drivers.Ack || one.merged) && !one.d.settleable(now) {
			s.giveUp(one, lostBefore(one.err))
			continue
		}
		if one.until.IsZero() {
			one.until = until
		}
		c.asked = append(c.asked, one)
	}
	s.prepare(c, until)
	if len(c.asked) == 0 {
		return c.again
	}
	if s.keep != nil {
		s.keep(c.asked)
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
	for i, one := range c.asked {
		s.meters.note(one.Verdict, began, errs[i])
		s.answer(c, one, errs[i], now)
	}
	s.leases.remove(c.settled...)
	return c.again
}

// prepare calls before, and takes the settlements out of the call for which that has failed. These are tried again for as long as
// this host has their messages. Otherwise a store that stays full would make them run again and again.
func (s *settler) prepare(c *call, until time.Time) {
	if s.before == nil {
		return
	}
	errs := s.before(c.asked, until)
	for i, err := range slices.Backward(errs) {
		if err != nil {
			if c.asked[i].d.settleable(time.Now()) {
				c.asked[i].until = s.deadline()
			}
			s.answer(c, c.asked[i], err, time.Now())
			c.asked = slices.Delete(c.asked, i, i+1)
		}
	}
}

// answer handles the broker's answer to one settlement.
func (s *settler) answer(c *call, one settlement, err error, now time.Time) {
	switch {
	case err == nil:
		s.done(one, nil)
		c.settled = append(c.settled, one.d)
	case drivers.Refused(err):
		other, ok := settlement{}, false
		if s.replace != nil {
			other, ok = s.replace(one, err)
		}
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
		c.again = append(c.again, one)
	}
}

// lostBefore is the error of a settlement whose lease ended before the broker took it.
func lostBefore(cause error) error {
	if cause == nil {
		return drivers.ErrLeaseLost
	}
	return fmt.Errorf("%w, before that: %w", drivers.ErrLeaseLost, cause)
}

func (s *settler) giveUp(one settlement, err error) {
	s.done(one, err)
	s.leases.remove(one.d)
}
