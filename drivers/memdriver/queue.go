package memdriver

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/chans"
	"github.com/guesthand/guesthand/drivers/internal/queues"
	"github.com/guesthand/guesthand/drivers/internal/records"
)

// queue gives one worker access to a store.
type queue struct {
	d    *Driver
	s    *store
	o    drivers.QueueOptions
	info drivers.Info
	wake chan struct{}
	done chan struct{} // closed by Close, under the store's lock
}

var (
	_ drivers.Queue       = (*queue)(nil)
	_ drivers.DeadLetters = (*queue)(nil)
)

// Info implements drivers.Queue.
func (q *queue) Info() drivers.Info {
	info := q.info
	info.Findings = slices.Clone(info.Findings)
	return info
}

func (q *queue) closed() bool { return chans.Closed(q.done) }

// Receive implements drivers.Queue.
func (q *queue) Receive(ctx context.Context, max int) ([]*drivers.Delivery, error) {
	switch {
	case max < 1:
		return nil, fmt.Errorf("receive %s: asked for %d messages", q.o.Name, max)
	case q.o.SendOnly:
		return nil, fmt.Errorf("receive %s: the queue was opened for sending only", q.o.Name)
	}
	for {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		ds, next, err := q.take(max)
		if len(ds) > 0 || err != nil {
			return ds, err
		}
		q.sleep(ctx, next)
	}
}

// take returns ready messages. If there are none it returns when the next one is due; zero means to wait until woken.
func (q *queue) take(max int) ([]*drivers.Delivery, time.Time, error) {
	q.s.mu.Lock()
	if q.closed() {
		q.s.mu.Unlock()
		return nil, time.Time{}, drivers.ErrClosed
	}
	now := time.Now()
	q.s.advance(now)
	n := min(max, q.s.countReady())
	if n == 0 {
		next := q.s.await(q)
		q.s.mu.Unlock()
		return nil, next, nil
	}
	ds := make([]*drivers.Delivery, 0, n)
	from := func(h *msgHeap) func(int) int {
		return func(n int) int {
			n = min(n, h.Len())
			for range n {
				ds = append(ds, q.s.hold(q, h, now))
			}
			return n
		}
	}
	q.s.turns.Take(max, func(l drivers.Level, n int) int {
		return q.s.passing[l].Take(n, from(&q.s.deferred[l]), from(&q.s.ready[l]))
	})
	q.s.mu.Unlock()
	detach(ds)
	return ds, time.Time{}, nil
}

// detach gives deliveries their own copies of what they share with the store.
func detach(ds []*drivers.Delivery) {
	for _, d := range ds {
		d.Headers, d.Payload, d.Carry = d.Headers.Clone(), slices.Clone(d.Payload), records.Clone(d.Carry)
		d.Steer()
	}
}

func (q *queue) sleep(ctx context.Context, until time.Time) {
	var due <-chan time.Time
	if !until.IsZero() {
		t := time.NewTimer(time.Until(until))
		defer t.Stop()
		due = t.C
	}
	select {
	case <-q.wake:
	case <-due:
	case <-q.done:
	case <-ctx.Done():
	}
}

// each locks the store, handles delays and leases that have ended, and calls f for every index below n.
func (q *queue) each(ctx context.Context, n int, f func(i int, now time.Time) error) []error {
	errs := make([]error, n)
	q.s.mu.Lock()
	defer q.s.mu.Unlock()
	err := ctx.Err()
	if q.closed() {
		err = drivers.ErrClosed
	}
	now := time.Now()
	q.s.advance(now)
	for i := range errs {
		if errs[i] = err; err == nil {
			errs[i] = f(i, now)
		}
	}
	return errs
}

// Renew implements drivers.Queue.
func (q *queue) Renew(ctx context.Context, ds []*drivers.Delivery) []error {
	return q.each(ctx, len(ds), func(i int, now time.Time) error {
		tok, err := q.token(ds[i])
		if err != nil {
			return err
		}
		if tok.m.lease != tok {
			return drivers.ErrLeaseLost
		}
		tok.m.due = now.Add(q.o.Lease)
		q.s.leased.moved(tok.m)
		return nil
	})
}

func (q *queue) token(d *drivers.Delivery) (*token, error) {
	return queues.Token(d, q.o.Name, func(t *token) bool { return t.q.s == q.s })
}

// Settle implements drivers.Queue.
func (q *queue) Settle(ctx context.Context, ss []drivers.Settlement) []error {
	defer q.s.reportDropped(false)
	return q.each(ctx, len(ss), func(i int, now time.Time) error {
		return q.settle(ss[i], now)
	})
}

func (q *queue) settle(s drivers.Settlement, now time.Time) error {
	tok, err := q.token(s.Delivery)
	switch {
	case err != nil:
		return err
	case s.Verdict == drivers.Dead && s.Death == nil:
		return fmt.Errorf("settle %s: a dead letter needs a Death", tok.m.id)
	case tok.settled != 0 && tok.settled == s.Verdict:
		return nil
	case tok.m.lease != tok:
		return drivers.ErrLeaseLost
	}
	m := tok.m
	switch s.Verdict {
	case drivers.Ack, drivers.Reject:
		q.s.finish(m)
	case drivers.Requeue:
		q.s.release(m)
		m.carry = records.Clone(s.Carry)
		switch {
		case s.Delay > 0:
			m.deferred = s.Deferred
			q.s.delay(m, now.Add(s.Delay))
		case s.Subqueue != "":
			m.subqueue = s.Subqueue
			q.s.setAside(m)
		default:
			q.s.append(m)
		}
	case drivers.Dead:
		q.s.finish(m)
		q.s.dead.add(q.deadLetter(m, s), now)
	default:
		return fmt.Errorf("settle %s: %s", m.id, s.Verdict)
	}
	tok.settled = s.Verdict
	return nil
}

// Send implements drivers.Queue.
func (q *queue) Send(ctx context.Context, ms []drivers.Message) []drivers.Sent {
	sent := make([]drivers.Sent, len(ms))
	made := make([]drivers.Message, len(ms))
	for i, m := range ms {
		made[i], sent[i].Err = records.Outgoing(m)
		sent[i].ID = made[i].ID
	}
	errs := q.each(ctx, len(ms), func(i int, now time.Time) error {
		if sent[i].Err != nil {
			return sent[i].Err
		}
		return q.send(made[i], &sent[i], now)
	})
	for i, err := range errs {
		sent[i].Err = err
	}
	return sent
}

// send stores one message. The caller holds the store's lock.
func (q *queue) send(m drivers.Message, sent *drivers.Sent, now time.Time) error {
	if maximum := q.info.MaxPayload; len(m.Payload) > maximum {
		return fmt.Errorf("payload of %d bytes, the driver takes %d: %w", len(m.Payload), maximum, drivers.ErrTooLarge)
	}
	key := ""
	if m.Key != "" {
		key = m.ScopedKey()
		if first, known := q.s.keys.first(key, now); known {
			sent.ID, sent.Duplicate = first, true
			return nil
		}
		if len(q.s.keys.seen) >= maxKeys {
			return fmt.Errorf("queue %s: the memory driver remembers only %d keys in %s", q.o.Name, maxKeys, keyWindow)
		}
	}
	made := &message{id: m.ID, job: m.Job, headers: m.Headers, payload: slices.Clone(m.Payload), enqueued: now.Round(0),
		sent: drivers.Order{Series: series, Number: numbers.Add(1)}, subqueue: m.Subqueue}
	if err := q.s.admit(made, m.NotBefore, now); err != nil {
		return err
	}
	if key != "" {
		q.s.keys.add(key, m.ID, now)
	}
	return nil
}

// Counts implements drivers.Queue.
func (q *queue) Counts(ctx context.Context) (drivers.Counts, error) {
	defer q.s.reportDropped(false)
	var c drivers.Counts
	err := q.each(ctx, 1, func(_ int, now time.Time) error {
		q.s.dead.expire(now)
		c = drivers.Counts{
			Depth:    q.s.depth(),
			InFlight: q.s.leased.Len(),
			Delayed:  q.s.delayed.Len(),
			Dead:     len(q.s.dead.entries),
		}
		return nil
	})[0]
	return c, err
}

// Close implements drivers.Queue.
func (q *queue) Close(context.Context) error {
	q.s.mu.Lock()
	if q.closed() {
		q.s.mu.Unlock()
		return nil
	}
	// A lease that has ended by now counts as a stall, although no call has noticed it yet.
	q.s.advance(time.Now())
	for _, m := range slices.Clone(q.s.leased.ms) {
		if m.lease.q == q {
			q.s.giveBack(m)
		}
	}
	delete(q.s.waiters, q)
	close(q.done)
	q.s.mu.Unlock()
	q.s.reportDropped(true)
	q.d.queues.Remove(q)
	return nil
}
