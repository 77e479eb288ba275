package drivertest

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/guesthand/guesthand/drivers"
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

func (s *suite) setAside(q fairQueue, subqueue string, ds ...*drivers.Delivery) {
	s.Helper()
	ss := make([]drivers.Settlement, len(ds))
	for i, d := range ds {
		ss[i] = drivers.Settlement{Delivery: d, Verdict: drivers.Requeue, Carry: d.Carry, Subqueue: subqueue}
	}
	s.settle(q, ss...)
	s.settle(q, ss...) // repeating does no harm
}

// takeFrom receives these messages from a subqueue, in this order.
func (s *suite) takeFrom(q fairQueue, subqueue string, want ...string) (ds []*drivers.Delivery) {
	s.Helper()
	s.eventually(func() (bool, string) {
		got, err := q.ReceiveFrom(s.Context(), map[string]int{subqueue: len(want) - len(ds), "empty": 1})
		ds = append(ds, got[subqueue]...)
		return len(ds) >= len(want), fmt.Sprint(ids(ds), err)
	})
	if ids(ds) != fmt.Sprintf("%q", want) {
		s.Fatalf("received %s, want %q", ids(ds), want)
	}
	return ds
}

// takeAgain receives the only message of a queue, which may be in a subqueue.
func (s *suite) takeAgain(q fairQueue, subqueue string) *drivers.Delivery {
	s.Helper()
	var ds []*drivers.Delivery
	s.eventually(func() (bool, string) {
		got, err := q.ReceiveFrom(s.Context(), map[string]int{subqueue: 1})
		ds = got[subqueue]
		if len(ds) == 0 {
			ctx, cancel := context.WithTimeout(s.Context(), 200*time.Millisecond)
			defer cancel()
			ds, err = q.Receive(ctx, 1)
		}
		return len(ds) > 0, fmt.Sprint("no message: ", err)
	})
	return ds[0]
}

func (s *suite) hasSubqueues(q fairQueue, want ...string) {
	s.Helper()
	s.eventually(func() (bool, string) {
		got, err := q.ListSubqueues(s.Context())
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
	s.setAside(a, "x", ds[:2]...)
	s.setAside(a, "y", ds[2])
	s.sendMessages(a, drivers.Message{ID: "x3", Job: "job", Subqueue: "x"}, drivers.Message{ID: "other", Job: "job"})
	s.ack(a, s.takeByID(a, "other")...)

	b := s.worker("b").(fairQueue)
	s.hasSubqueues(b, "x", "y")
	s.hasCounts(b, drivers.Counts{Depth: 4})
	s.ack(b, s.takeFrom(b, "x", "x1")...)
	ds = s.takeFrom(a, "x", "x2", "x3")
	s.hasCounts(a, drivers.Counts{Depth: 3, InFlight: 2})
	s.setAside(a, "x", ds...)
	s.ack(b, s.takeFrom(b, "x", "x2", "x3")...)
	s.hasSubqueues(b, "y")

	if found, err := b.FindWaiting(s.Context(), "y1"); len(found) != 1 {
		s.Errorf("found %s, %v", ids(found), err)
	}
	if !s.caps.FindReady {
		s.ack(b, s.takeFrom(b, "y", "y1")...)
	} else if _, err := b.DropWaiting(s.Context(), "y1"); err != nil {
		s.Fatal(err)
	}
	s.hasSubqueues(a)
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
	s.setAside(q, "x", first)
	same := func(d *drivers.Delivery) {
		s.Helper()
		s.hasCarry(d, fullCarry())
		s.hasHeaders(d.Headers, headers)
		s.samePlace(d, first, "a subqueue")
		if d.Job != "sync" || string(d.Payload) != "text" || !d.EnqueuedAt.Equal(first.EnqueuedAt) {
			s.Errorf("got %+v, want %+v", d, first)
		}
	}
	d := s.takeFrom(q, "x", "m")[0]
	same(d)
	if err := q.Renew(s.Context(), []*drivers.Delivery{d})[0]; err != nil {
		s.Error(err)
	}
	s.settle(q, drivers.Settlement{Delivery: d, Verdict: drivers.Requeue, Carry: d.Carry, Delay: time.Hour})
	s.hasCounts(q, drivers.Counts{Depth: 1, Delayed: 1})
	if _, err := q.PromoteWaiting(s.Context(), "m"); err != nil {
		s.Fatal(err)
	}
	d = s.takeAgain(q, "x")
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
	s.takeFrom(q, "x", "m")
	if d := s.takeAgain(q, "x"); d.Carry.Stalls == 0 {
		s.Errorf("tally %+v, want a stall", d.Carry.Tally)
	}
}
