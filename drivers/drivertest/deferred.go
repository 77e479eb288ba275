package drivertest

import (
	"slices"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
)

// delayUntilDue requeues messages with a short delay, and returns when they are due. A request in between would get other
// messages.
func (s *suite) delayUntilDue(q drivers.Queue, deferred, retried []*drivers.Delivery) {
	s.Helper()
	wait := max(300*time.Millisecond, s.caps.Granularity)
	for i, d := range slices.Concat(retried, deferred) {
		s.settle(q, drivers.Settlement{Delivery: d, Verdict: drivers.Requeue, Delay: wait, Deferred: i >= len(retried)})
	}
	time.Sleep(wait + queuetest.ShortTimeout)
}

// drainInOrder receives and acknowledges n messages one by one, and returns their ids.
func (s *suite) drainInOrder(q drivers.Queue, n int) (got []string) {
	s.Helper()
	for range n {
		d := s.take(q, 1)[0]
		got = append(got, d.ID)
		s.ack(q, d)
	}
	return got
}

func (s *suite) needsDeferredFirst() {
	s.Helper()
	if !s.caps.DeferredFirst {
		s.Skip("not Caps.DeferredFirst")
	}
}

// deferredFirst: Caps.DeferredFirst says whether a deferred message passes the backlog, and a retry does not.
func deferredFirst(s *suite) {
	q := s.worker("a")
	s.send(q, "deferred", "retried")
	ds := s.takeByID(q, "deferred", "retried")
	backlog := numbered("new", 10)
	s.send(q, backlog...)
	s.delayUntilDue(q, ds[:1], ds[1:])
	if !s.caps.DeferredFirst {
		// A broker without a guaranteed order may deliver them so by chance.
		if got := s.drainInOrder(q, 12); got[0] == "deferred" && got[11] == "retried" && s.caps.Ordered {
			s.Errorf("received in the order %q, but Caps.DeferredFirst is false", got)
		}
		return
	}
	first := s.take(q, 1)
	if first[0].ID != "deferred" {
		s.Fatalf("received %s first, want the deferred message", first[0].ID)
	}
	s.delayUntilDue(q, nil, first) // it passes only once
	if got, want := s.drainInOrder(q, 12), append(backlog, "retried", "deferred"); !slices.Equal(got, want) {
		s.Errorf("received in the order %q, want %q", got, want)
	}
	s.finished(q)
}

// deferredStarvesNothing: deferred messages and the backlog take turns, also if only one of the former is due at a time.
func deferredStarvesNothing(s *suite) {
	s.needsDeferredFirst()
	q := s.worker("a")
	polls := numbered("poll", 4)
	s.send(q, polls...)
	ds := s.takeByID(q, polls...)
	backlog := numbered("new", 6)
	s.send(q, backlog...)
	s.delayUntilDue(q, ds[:1], nil)
	got := s.drainInOrder(q, 1)
	s.delayUntilDue(q, ds[1:], nil)
	got = append(got, s.drainInOrder(q, 9)...)
	for i, id := range got {
		if slices.Contains(polls, id) { // messages that are due at the same time come in any order
			got[i] = "poll"
		}
	}
	want := append([]string{"poll", backlog[0], "poll", backlog[1], "poll", backlog[2], "poll"}, backlog[3:]...)
	if !slices.Equal(got, want) {
		s.Errorf("received in the order %q, want %q", got, want)
	}
	s.finished(q)
}

// deferredKeepsLevel: a deferred message passes only its own level.
func deferredKeepsLevel(s *suite) {
	s.needsDeferredFirst()
	if !s.caps.Priorities {
		s.Skip("not Caps.Priorities")
	}
	q := s.worker("a")
	sendLevels := func(prefix string) (ids []string) {
		for _, level := range []string{abi.PriorityHigh, abi.PriorityNormal, abi.PriorityLow} {
			s.sendMessages(q, drivers.Message{ID: prefix + level, Job: "job", Priority: level})
			ids = append(ids, prefix+level)
		}
		return ids
	}
	ds := s.takeByID(q, sendLevels("deferred ")...)
	sendLevels("")
	s.delayUntilDue(q, ds, nil)
	want := []string{"deferred high", "high", "deferred normal", "normal", "deferred low", "low"}
	if got := s.drainInOrder(q, len(want)); !slices.Equal(got, want) {
		s.Errorf("received in the order %q, want %q", got, want)
	}
	s.finished(q)
}
