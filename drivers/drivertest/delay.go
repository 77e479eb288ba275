package drivertest

import (
	"fmt"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
)

// arrivals receives one message for each delay, and checks its time and carry.
func (s *suite) arrivals(q drivers.Queue, start time.Time, delays map[string]time.Duration, want drivers.Carry) {
	s.Helper()
	for range delays {
		d := s.take(q, 1)[0]
		delay, known := delays[d.ID]
		if !known {
			s.Fatalf("received %q", d.ID)
		}
		what := fmt.Sprintf("%s, delayed by %s,", d.ID, delay)
		s.notBefore(what, start.Add(delay))
		s.soonAfter(what, start.Add(delay), delay)
		s.hasCarry(d, want)
		if d.Stalled != 0 && s.caps.ExactCounts {
			s.Errorf("%s: stalled %d", d.ID, d.Stalled)
		}
		s.ack(q, d)
	}
	s.finished(q)
}

// requeueAll sends and receives a message for each delay, and requeues it.
func (s *suite) requeueAll(q drivers.Queue, delays map[string]time.Duration, carry drivers.Carry) {
	s.Helper()
	for id := range delays {
		s.send(q, id)
	}
	var ss []drivers.Settlement
	for _, d := range s.take(q, len(delays)) {
		ss = append(ss, drivers.Settlement{Delivery: d, Verdict: drivers.Requeue, Delay: delays[d.ID], Carry: carry})
	}
	s.settle(q, ss...)
}

func delayLowerBound(s *suite) {
	q := s.worker("a")
	delays := map[string]time.Duration{
		"none": 0, "1ms": time.Millisecond, "150ms": 150 * time.Millisecond,
		"400ms": 400*time.Millisecond + 1, "1.2s": 1200 * time.Millisecond,
	}
	carry := drivers.Carry{Tally: drivers.Tally{Failures: 1, Delays: 2}}
	start := time.Now()
	s.requeueAll(q, delays, carry)
	s.arrivals(q, start, delays, carry)
}

// hopper opens a queue on a broker that only accepts short delays, so that longer ones need several
// steps. Some brokers have no limit to lower; they serve the same delays in one step.
func (s *suite) hopper(worker string) drivers.Queue {
	s.Helper()
	const maximum = 300 * time.Millisecond
	q := s.openQueue(s.openDriver(worker, Tuning{MaxDelay: maximum}), drivers.QueueOptions{Worker: worker})
	switch got := q.Info().Caps.MaxDelay; {
	case got == 0 && s.caps.MaxDelay == 0:
		s.Log("the broker takes any delay in one step: nothing hops")
	case got <= 0 || got > max(maximum, s.caps.Granularity):
		s.Fatalf("Caps.MaxDelay is %s after tuning to %s", got, maximum)
	}
	return q
}

func delayHops(s *suite) {
	q := s.hopper("a")
	delays := map[string]time.Duration{"short": 100 * time.Millisecond, "hops": time.Second, "more": 1600 * time.Millisecond}
	carry := drivers.Carry{Tally: drivers.Tally{Failures: 3, Stalls: 1}, State: []byte("state")}
	start := time.Now()
	s.requeueAll(q, delays, carry)
	s.arrivals(q, start, delays, carry)
}

func notBefore(s *suite) {
	q := s.worker("a")
	start := time.Now()
	delays := map[string]time.Duration{"zero": 0, "past": -time.Hour, "700ms": 700 * time.Millisecond}
	for id, d := range delays {
		m := drivers.Message{ID: id, Job: "job"}
		if d != 0 {
			m.NotBefore = start.Add(d)
		}
		delays[id] = max(0, d)
		s.sendMessages(q, m)
	}
	s.arrivals(q, start, delays, drivers.Carry{})
}

func notBeforeHops(s *suite) {
	q := s.hopper("a")
	start := time.Now()
	s.sendMessages(q, drivers.Message{ID: "m", Job: "job", NotBefore: start.Add(time.Second)})
	s.arrivals(q, start, map[string]time.Duration{"m": time.Second}, drivers.Carry{})
}

// longestDelay: a delay above the broker's own limit is neither refused nor shortened.
func longestDelay(s *suite) {
	q := s.worker("a")
	s.send(q, "requeued")
	s.settle(q, drivers.Settlement{Delivery: s.take(q, 1)[0], Verdict: drivers.Requeue, Delay: abi.MaxDelay})
	s.sendMessages(q, drivers.Message{ID: "sent", Job: "job", NotBefore: time.Now().Add(abi.MaxDelay)})
	s.nothing(q, 300*time.Millisecond)
	s.eventually(func() (bool, string) {
		c, err := q.Counts(s.Context())
		return err == nil && c.Depth == 2, fmt.Sprintf("counts %+v, %v, want depth 2", c, err)
	})
}

// delayedDoNotBlock: many messages with long delays do not hold up ready messages, or messages
// with shorter delays.
func delayedDoNotBlock(s *suite) {
	const maximum, waiting = 4, 20
	q := s.worker("a")
	s.send(q, numbered("long", waiting)...)
	for range waiting / maximum {
		for _, d := range s.take(q, maximum) {
			s.settle(q, drivers.Settlement{Delivery: d, Verdict: drivers.Requeue, Delay: time.Hour})
		}
	}
	delays := map[string]time.Duration{"short": 700 * time.Millisecond, "shorter": 200 * time.Millisecond, "none": 0}
	start := time.Now()
	s.requeueAll(q, delays, drivers.Carry{})
	for range delays {
		d := s.take(q, 1)[0]
		s.notBefore(d.ID, start.Add(delays[d.ID]))
		s.soonAfter(d.ID, start.Add(delays[d.ID]), delays[d.ID])
		s.ack(q, d)
	}
	s.hasCounts(q, drivers.Counts{Depth: waiting, Delayed: waiting})
}

// dueFirst: Caps.DueFirst says whether a message whose delay is over overtakes new messages.
func dueFirst(s *suite) {
	q := s.worker("a")
	s.send(q, "due")
	wait := max(500*time.Millisecond, s.caps.Granularity)
	due := s.take(q, 1)[0]
	fresh := numbered("new", 10)
	s.send(q, fresh...)
	s.settle(q, drivers.Settlement{Delivery: due, Verdict: drivers.Requeue, Delay: wait})
	time.Sleep(wait + queuetest.ShortTimeout) // a request in between would get the new messages
	var got []string
	for range len(fresh) + 1 {
		d := s.take(q, 1)[0]
		got = append(got, d.ID)
		s.ack(q, d)
	}
	// A broker without a guaranteed order may deliver it at any time.
	if first := got[0] == "due"; first && !s.caps.DueFirst || !first && s.caps.DueFirst && s.caps.Ordered {
		s.Errorf("received in the order %q; Caps.DueFirst is %t", got, s.caps.DueFirst)
	}
}

// delayOutlivesWorker: a delay continues after its worker has closed the queue.
func delayOutlivesWorker(s *suite) {
	a, b := s.worker("a"), s.worker("b")
	delays := map[string]time.Duration{"m": time.Second}
	carry := drivers.Carry{Tally: drivers.Tally{Delays: 1}}
	start := time.Now()
	s.requeueAll(a, delays, carry)
	s.close(a)
	s.arrivals(b, start, delays, carry)
}
