package drivertest

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
)

// fairQueue is a queue with subqueues.
type fairQueue interface {
	drivers.Queue
	drivers.Subqueues
	drivers.Finder
}

// fairWorker opens a queue with subqueues, or skips the case.
func (s *suite) fairWorker(name string, lease time.Duration) fairQueue {
	s.Helper()
	q, ok := s.workerWith(name, drivers.QueueOptions{Fair: true, Lease: lease}).(fairQueue)
	if !ok {
		s.Skip("not Kind.Fair")
	}
	return q
}

// subqueueUser fills, drains and checks the subqueues of one queue.
type subqueueUser struct {
	waiter
	q fairQueue
}

func (s *suite) subqueues(q fairQueue) subqueueUser { return subqueueUser{s.waiter, q} }

func (u subqueueUser) setAside(subqueue string, ds ...*drivers.Delivery) {
	u.Helper()
	ss := make([]drivers.Settlement, len(ds))
	for i, d := range ds {
		ss[i] = drivers.Settlement{Delivery: d, Verdict: drivers.Requeue, Carry: d.Carry, Subqueue: subqueue}
	}
	queuetest.Settle(u, u.q, ss...)
	queuetest.Settle(u, u.q, ss...) // repeating does no harm
}

// takeFrom receives these messages from a subqueue, in this order.
func (u subqueueUser) takeFrom(subqueue string, want ...string) (ds []*drivers.Delivery) {
	u.Helper()
	u.eventually(func() (bool, string) {
		got, err := u.q.ReceiveFrom(u.Context(), map[string]int{subqueue: len(want) - len(ds), "empty": 1})
		ds = append(ds, got[subqueue]...)
		return len(ds) >= len(want), fmt.Sprint(ids(ds), err)
	})
	if ids(ds) != fmt.Sprintf("%q", want) {
		u.Fatalf("received %s, want %q", ids(ds), want)
	}
	return ds
}

// takeAgain receives the only message of a queue, which may be in a subqueue.
func (u subqueueUser) takeAgain(subqueue string) *drivers.Delivery {
	u.Helper()
	var ds []*drivers.Delivery
	u.eventually(func() (bool, string) {
		got, err := u.q.ReceiveFrom(u.Context(), map[string]int{subqueue: 1})
		ds = got[subqueue]
		if len(ds) == 0 {
			ctx, cancel := context.WithTimeout(u.Context(), 200*time.Millisecond)
			defer cancel()
			ds, err = u.q.Receive(ctx, 1)
		}
		return len(ds) > 0, fmt.Sprint("no message: ", err)
	})
	return ds[0]
}

func (u subqueueUser) hasSubqueues(want ...string) {
	u.Helper()
	u.eventually(func() (bool, string) {
		got, err := u.q.ListSubqueues(u.Context())
		slices.Sort(got)
		return err == nil && slices.Equal(got, want), fmt.Sprintf("subqueues %q, %v; want %q", got, err, want)
	})
}

// subqueueOrder: subqueues keep their messages in order and out of the way, also for a worker that
// does not ask for subqueues any more.
func subqueueOrder(s *suite) {
	a := s.fairWorker("a", 0)
	s.send(a, "x1", "x2", "y1")
	ds := s.takeByID(a, "x1", "x2", "y1")
	s.subqueues(a).setAside("x", ds[:2]...)
	s.subqueues(a).setAside("y", ds[2])
	s.sendMessages(a, drivers.Message{ID: "x3", Job: "job", Subqueue: "x"}, drivers.Message{ID: "other", Job: "job"})
	s.ack(a, s.takeByID(a, "other")...)

	b := s.worker("b").(fairQueue)
	s.subqueues(b).hasSubqueues("x", "y")
	s.hasCounts(b, drivers.Counts{Depth: 4})
	s.ack(b, s.subqueues(b).takeFrom("x", "x1")...)
	ds = s.subqueues(a).takeFrom("x", "x2", "x3")
	s.hasCounts(a, drivers.Counts{Depth: 3, InFlight: 2})
	s.subqueues(a).setAside("x", ds...)
	s.ack(b, s.subqueues(b).takeFrom("x", "x2", "x3")...)
	s.subqueues(b).hasSubqueues("y")

	if found, err := b.FindWaiting(s.Context(), "y1"); len(found) != 1 {
		s.Errorf("found %s, %v", ids(found), err)
	}
	if !s.caps.FindReady {
		s.ack(b, s.subqueues(b).takeFrom("y", "y1")...)
	} else if _, err := b.DropWaiting(s.Context(), "y1"); err != nil {
		s.Fatal(err)
	}
	s.subqueues(a).hasSubqueues()
	s.finished(a)
}

// subqueueKeepsMessage: a message stays the same in a subqueue, and can then be delayed, promoted,
// buried and replayed.
func subqueueKeepsMessage(s *suite) {
	q := s.fairWorker("a", 0)
	headers := drivers.Header{"Tenant": {"acme"}}
	s.sendMessages(q, drivers.Message{ID: "m", Job: "sync", Headers: headers, Payload: []byte("text")})
	first := s.take(q, 1)[0]
	first.Carry = fullCarry()
	s.subqueues(q).setAside("x", first)
	same := func(d *drivers.Delivery) {
		s.Helper()
		s.hasCarry(d, fullCarry())
		s.hasHeaders(d.Headers, headers)
		s.samePlace(d, first, "a subqueue")
		if d.Job != "sync" || string(d.Payload) != "text" || !d.EnqueuedAt.Equal(first.EnqueuedAt) {
			s.Errorf("got %+v, want %+v", d, first)
		}
	}
	d := s.subqueues(q).takeFrom("x", "m")[0]
	same(d)
	if err := q.Renew(s.Context(), []*drivers.Delivery{d})[0]; err != nil {
		s.Error(err)
	}
	s.settle(q, drivers.Settlement{Delivery: d, Verdict: drivers.Requeue, Carry: d.Carry, Delay: time.Hour})
	s.hasCounts(q, drivers.Counts{Depth: 1, Delayed: 1})
	if _, err := q.PromoteWaiting(s.Context(), "m"); err != nil {
		s.Fatal(err)
	}
	d = s.subqueues(q).takeAgain("x")
	same(d)
	s.settle(q, drivers.Settlement{Delivery: d, Verdict: drivers.Dead, Carry: d.Carry, Death: aDeath()})
	s.hasCounts(q, drivers.Counts{Dead: 1})
	letters, err := s.deadLetters(q).GetDead(s.Context(), "m")
	if err == nil {
		err = s.deadLetters(q).ReplayDead(s.Context(), letters[0].Entry)
	}
	if err != nil {
		s.Fatal(err)
	}
	s.ack(q, s.takeByID(q, "m")...)
	s.finished(q)
}

// subqueueStall: a message from a subqueue comes again when its lease ends, and that is a stall.
func subqueueStall(s *suite) {
	q := s.fairWorker("a", s.h.Lease)
	s.sendMessages(q, drivers.Message{ID: "m", Job: "job", Subqueue: "x"})
	s.subqueues(q).takeFrom("x", "m")
	if d := s.subqueues(q).takeAgain("x"); d.Carry.Stalls == 0 {
		s.Errorf("tally %+v, want a stall", d.Carry.Tally)
	}
}
