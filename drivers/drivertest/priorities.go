package drivertest

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
)

func (s *suite) needPriorities() {
	if !s.caps.Priorities {
		s.Skip("not Caps.Priorities")
	}
}

// sendAt publishes a message of one level for each id.
func (s *suite) sendAt(q drivers.Queue, l drivers.Level, ids ...string) {
	s.Helper()
	var ms []drivers.Message
	for _, id := range ids {
		ms = append(ms, drivers.Message{ID: id, Job: "job", Priority: l.String()})
	}
	s.sendMessages(q, ms...)
}

// priorityRefusals: a priority works or is refused. A producer's own values of the header always pass.
func priorityRefusals(s *suite) {
	var lacking error
	if !s.caps.Priorities {
		lacking = drivers.ErrUnsupported
	}
	got := s.sendResults(s.worker("a"),
		drivers.Message{Job: "job", Priority: abi.PriorityHigh},
		drivers.Message{Job: "job", Priority: abi.PriorityNormal},
		drivers.Message{Job: "job", Priority: "urgent"},
		drivers.Message{Job: "job", Headers: drivers.Header{abi.HeaderPriority: {"7"}}})
	for i, want := range []error{lacking, nil, drivers.ErrInvalid, nil} {
		if !errors.Is(got[i], want) {
			s.Errorf("message %d: Send() = %v, want %v", i, got[i], want)
		}
	}
}

// priorityOrder: higher levels go first, each in its order, and every tenth turn is for the levels below.
func priorityOrder(s *suite) {
	s.needPriorities()
	q := s.worker("a")
	high, normal, low := numbered("h", 11), numbered("n", 11), numbered("l", 2)
	s.sendAt(q, drivers.Low, low...)
	s.send(q, normal...)
	s.sendAt(q, drivers.High, high...)
	s.hasCounts(q, drivers.Counts{Depth: 24})
	want := slices.Concat(high[:9], normal[:1], high[9:], normal[1:9], low[:1], normal[9:], low[1:])
	var got []*drivers.Delivery
	for range want {
		got = append(got, s.take(q, 1)...)
	}
	if ids(got) != fmt.Sprintf("%q", want) {
		s.Errorf("received %s, want %s", ids(got), want)
	}
	s.ack(q, got...)
	s.finished(q)
}

// priorityStays: a low message stays behind later ones after a delay, a retry, a worker's end and a replay.
func priorityStays(s *suite) {
	s.needPriorities()
	q := s.worker("a")
	comesLast := func() *drivers.Delivery {
		s.Helper()
		if err := q.Close(s.Context()); err != nil { // so that no request is open
			s.Fatal(err)
		}
		q = s.worker("a")
		s.send(q, "later")
		queuetest.HasDepth(s, q, 2)
		s.ack(q, s.takeByID(q, "later")...)
		return s.takeByID(q, "m")[0]
	}
	s.sendMessages(q, drivers.Message{ID: "m", Job: "job", Priority: abi.PriorityLow})
	d := s.takeByID(q, "m")[0]
	if err := q.Renew(s.Context(), []*drivers.Delivery{d})[0]; err != nil {
		s.Error(err)
	}
	d = comesLast()
	s.settle(q, drivers.Settlement{Delivery: d, Verdict: drivers.Requeue, Carry: fullCarry()})
	d = comesLast()
	if f, ok := q.(drivers.Finder); ok {
		s.settle(q, drivers.Settlement{Delivery: d, Verdict: drivers.Requeue, Carry: d.Carry, Delay: time.Hour})
		s.hasCounts(q, drivers.Counts{Depth: 1, Delayed: 1})
		if _, err := f.PromoteWaiting(s.Context(), "m"); err != nil {
			s.Fatal(err)
		}
		d = comesLast()
	}
	s.hasCarry(d, fullCarry())
	s.settle(q, drivers.Settlement{Delivery: d, Verdict: drivers.Dead, Carry: d.Carry, Death: aDeath()})
	s.hasCounts(q, drivers.Counts{Dead: 1})
	letters, err := s.deadLetters(q).GetDead(s.Context(), "m")
	if err == nil {
		err = s.deadLetters(q).ReplayDead(s.Context(), letters[0].Entry)
	}
	if err != nil {
		s.Fatal(err)
	}
	s.ack(q, comesLast())
	s.finished(q)
}

// priorityFromOthers: a worker gets the first priorities that another one sends. A key holds for all levels.
func priorityFromOthers(s *suite) {
	s.needPriorities()
	a, b := s.worker("a"), s.worker("b")
	s.sendAt(b, drivers.Low, "low")
	due := time.Now().Add(100 * time.Millisecond)
	s.sendMessages(b, drivers.Message{ID: "delayed", Job: "job", Priority: abi.PriorityHigh, NotBefore: due})
	s.ack(a, s.takeByID(a, "low", "delayed")...)
	s.notBefore("the delayed message", due)
	if s.caps.Keys {
		s.sendMessages(b, drivers.Message{ID: "first", Job: "job", Key: "k"})
		again := b.Send(s.Context(), []drivers.Message{{Job: "job", Key: "k", Priority: abi.PriorityHigh}})[0]
		if !again.Duplicate {
			s.Errorf("Send() = %+v for the same key at another level, want a duplicate", again)
		}
		s.ack(a, s.takeByID(a, "first")...)
	}
	s.finished(a)
}
