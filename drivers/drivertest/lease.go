package drivertest

import (
	"context"
	"errors"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

// mortal opens a queue whose messages come back soon after the returned function has let the worker
// die. Without Harness.Die, that takes a short lease.
func (s *suite) mortal(worker string) (drivers.Queue, func()) {
	s.Helper()
	return s.mortalFor(worker, s.h.Lease)
}

// mortalFor is mortal with another lease.
func (s *suite) mortalFor(worker string, lease time.Duration) (drivers.Queue, func()) {
	s.Helper()
	d := s.openDriver(worker, Tuning{})
	if s.h.Die != nil {
		return s.openQueue(d, drivers.QueueOptions{Worker: worker}), func() { s.h.Die(s.T, d) }
	}
	return s.openQueue(d, drivers.QueueOptions{Worker: worker, Lease: lease}), func() {}
}

// stalled receives the one message that another worker lost. It must not arrive before the lease of
// the earlier delivery has ended. That lease began at the broker, between asked and earlier.Received.
func (s *suite) stalled(q drivers.Queue, asked time.Time, earlier *drivers.Delivery, stalls int) *drivers.Delivery {
	s.Helper()
	d := s.take(q, 1)[0]
	if s.h.Die == nil {
		s.notBefore(d.ID, asked.Add(s.h.Lease-s.h.Lease/20))
		s.soonAfter(d.ID, earlier.Received.Add(s.h.Lease), s.h.Lease)
	}
	if s.caps.ExactCounts && (d.Stalled != 1 || d.Carry.Stalls != stalls) {
		s.Errorf("%s: stalled %d, stalls %d, want 1 and %d", d.ID, d.Stalled, d.Carry.Stalls, stalls)
	}
	if !d.Redelivered {
		s.Errorf("%s: not marked as redelivered", d.ID)
	}
	return d
}

func expiryIsStall(s *suite) {
	a, die := s.mortal("a")
	b, _ := s.mortal("b")
	asked := time.Now()
	s.send(a, "m")
	lost := s.take(a, 1)[0]
	die()
	d := s.stalled(b, asked, lost, 1)
	s.hasCarry(d, drivers.Carry{Tally: drivers.Tally{Stalls: 1}})
	s.ack(b, d)
	s.finished(b)
}

func stallsAddUp(s *suite) {
	q, die := s.mortal("first")
	asked := time.Now()
	s.send(q, "m")
	d := s.take(q, 1)[0]
	for n := 1; n <= 3; n++ {
		die()
		q, die = s.mortal("next")
		d = s.stalled(q, asked, d, n)
		asked = asked.Add(s.h.Lease)
	}
	// After a settlement the stalls stay in the tally, but are not reported again.
	carry := d.Carry
	carry.Failures++
	s.settle(q, drivers.Settlement{Delivery: d, Verdict: drivers.Requeue, Carry: carry})
	d = s.take(q, 1)[0]
	s.hasCarry(d, drivers.Carry{Tally: drivers.Tally{Stalls: 3, Failures: 1}})
	if s.caps.ExactCounts && d.Stalled != 0 {
		s.Errorf("stalled %d after a settlement", d.Stalled)
	}
	s.ack(q, d)
	s.finished(q)
}

func stallKeepsTally(s *suite) {
	a, die := s.mortal("a")
	b, _ := s.mortal("b")
	asked := time.Now()
	s.send(a, "m")
	carry := fullCarry()
	s.settle(a, drivers.Settlement{Delivery: s.take(a, 1)[0], Verdict: drivers.Requeue, Carry: carry})
	lost := s.take(a, 1)[0]
	die()
	d := s.stalled(b, asked, lost, carry.Stalls+1)
	carry.Stalls++
	s.hasCarry(d, carry)
	s.ack(b, d)
}

func renew(s *suite) {
	short := drivers.QueueOptions{Lease: s.h.Lease}
	a, b := s.workerWith("a", short), s.workerWith("b", short)
	s.send(a, "1", "2", "3")
	ds := s.take(a, 3)
	step := s.h.Lease / 4
	for end := time.Now().Add(3 * s.h.Lease); time.Now().Before(end); {
		s.nothing(b, step)
		errs := a.Renew(s.Context(), ds)
		if len(errs) != len(ds) {
			s.Fatalf("%d renewals have %d results", len(ds), len(errs))
		}
		for i, err := range errs {
			if err != nil {
				s.Fatalf("renew %s: %v", ds[i].ID, err)
			}
		}
		if !s.caps.Renewable {
			break // it returns nil, and no lease to wait for
		}
	}
	s.ack(a, ds...)
	s.finished(a)
}

// stale returns a delivery that worker a has lost, and the new delivery that worker b has.
func (s *suite) stale() (a, b drivers.Queue, old, now *drivers.Delivery) {
	s.Helper()
	a, die := s.mortal("a")
	b, _ = s.mortal("b")
	asked := time.Now()
	s.send(a, "m")
	old = s.take(a, 1)[0]
	die()
	return a, b, old, s.stalled(b, asked, old, 1)
}

// isStale checks the result of settling a delivery that the worker has lost.
func (s *suite) isStale(what string, err error) {
	s.Helper()
	switch {
	case errors.Is(err, drivers.ErrLeaseLost):
	case s.caps.Fenced:
		s.Errorf("stale %s: %v, want ErrLeaseLost since Caps.Fenced", what, err)
	case err != nil && s.h.Die == nil:
		s.Errorf("stale %s: %v, want nil or ErrLeaseLost", what, err)
	}
}

func staleSuccess(s *suite) {
	a, b, old, now := s.stale()
	if err := a.Renew(s.Context(), []*drivers.Delivery{old})[0]; s.caps.Renewable {
		s.isStale("renewal", err)
	}
	s.isStale("success", s.settleResults(a, drivers.Settlement{Delivery: old, Verdict: drivers.Ack})[0])
	s.ack(b, now)
	s.finished(b)
	s.nothing(b, 200*time.Millisecond)
}

func staleRequeue(s *suite) {
	a, b, old, now := s.stale()
	s.isStale("requeue", s.settleResults(a, drivers.Settlement{Delivery: old, Verdict: drivers.Requeue,
		Carry: drivers.Carry{Tally: drivers.Tally{Failures: 7}, State: []byte("stale")}})[0])
	carry := now.Carry
	carry.Failures, carry.State = 1, []byte("newer")
	s.settle(b, drivers.Settlement{Delivery: now, Verdict: drivers.Requeue, Carry: carry})
	again := s.take(b, 1)[0]
	s.hasCarry(again, carry)
	s.ack(b, again)
	s.finished(b)
}

func staleDead(s *suite) {
	if !s.caps.Fenced {
		s.Skip("not Caps.Fenced: the host itself must not dead-letter a message that it lost")
	}
	a, b, old, now := s.stale()
	s.isStale("death", s.settleResults(a, drivers.Settlement{Delivery: old, Verdict: drivers.Dead, Death: aDeath()})[0])
	s.isStale("rejection", s.settleResults(a, drivers.Settlement{Delivery: old, Verdict: drivers.Reject})[0])
	s.ack(b, now)
	s.hasCounts(b, drivers.Counts{})
}

// staleClose: a closing worker does not put back a message that another worker has by now.
func staleClose(s *suite) {
	a, b, _, now := s.stale()
	s.close(a)
	s.nothing(b, 300*time.Millisecond)
	s.ack(b, now)
	s.finished(b)
}

// expiredSettlement: the lease has ended, but no other worker has the message yet. The broker may
// accept the settlement or refuse it, but not do half of it.
func expiredSettlement(s *suite) {
	a, die := s.mortal("a")
	s.send(a, "m")
	d := s.take(a, 1)[0]
	die()
	ctx, cancel := context.WithDeadline(s.Context(), time.Now().Add(s.h.Lease+s.h.Lease/10))
	defer cancel()
	<-ctx.Done()
	err := s.settleResults(a, drivers.Settlement{Delivery: d, Verdict: drivers.Ack})[0]
	b, _ := s.mortal("b")
	switch {
	case errors.Is(err, drivers.ErrLeaseLost), err != nil && s.h.Die != nil:
		got := s.take(b, 1)[0]
		s.hasCarry(got, drivers.Carry{Tally: drivers.Tally{Stalls: 1}})
		s.ack(b, got)
	case err != nil:
		s.Errorf("settle after the lease: %v, want nil or ErrLeaseLost", err)
	}
	s.finished(b)
}
