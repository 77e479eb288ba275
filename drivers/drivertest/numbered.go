package drivertest

import "github.com/guesthand/guesthand/drivers"

// numberedAt: a message to which the broker has given a number keeps the time of that wherever it goes. A message with its own id
// has no such time.
func numberedAt(s *suite) {
	if s.h.Native == nil {
		s.Skip("messages can only come from Send")
	}
	q := s.fairWorker("a", 0)
	s.h.Native(s.T, s.name, []byte("p"), drivers.Header{"ce-type": {"job"}})
	d := s.take(q, 1)[0]
	if !d.Numbered {
		s.Skip("the broker makes no id from a counter")
	}
	id, want := d.ID, d.EnqueuedAt.UnixMilli()
	keeps := func(after string) {
		s.Helper()
		if d.ID != id || d.NumberedAt().UnixMilli() != want {
			s.Fatalf("after %s, %q was numbered at %d, want %q at %d", after, d.ID, d.NumberedAt().UnixMilli(), id, want)
		}
	}
	s.settle(q, drivers.Settlement{Delivery: d, Verdict: drivers.Requeue, Carry: drivers.Carry{Tally: drivers.Tally{Failures: 1}}})
	d = s.take(q, 1)[0]
	keeps("a retry")
	replay := func() {
		s.settle(q, drivers.Settlement{Delivery: d, Verdict: drivers.Dead, Carry: d.Carry, Death: aDeath()})
		s.hasCounts(q, drivers.Counts{Dead: 1})
		letters, err := s.deadLetters(q).GetDead(s.Context(), d.ID)
		if err == nil {
			err = s.deadLetters(q).ReplayDead(s.Context(), letters[0].Entry)
		}
		if err != nil {
			s.Fatalf("replay %q: %v", d.ID, err)
		}
		d = s.take(q, 1)[0]
	}
	for range 2 {
		replay()
		keeps("a replay")
	}
	s.settle(q, drivers.Settlement{Delivery: d, Verdict: drivers.Ack})

	s.sendMessages(q, drivers.Message{ID: "4711", Job: "job"})
	d = s.take(q, 1)[0]
	if replay(); !d.NumberedAt().IsZero() {
		s.Errorf("a message with its own id was numbered at %s", d.NumberedAt())
	}
	s.settle(q, drivers.Settlement{Delivery: d, Verdict: drivers.Ack})

	s.h.Native(s.T, s.name, []byte("p"), drivers.Header{"ce-type": {"job"}})
	d = s.take(q, 1)[0]
	id, want = d.ID, d.EnqueuedAt.UnixMilli()
	s.subqueues(q).setAside("x", d)
	d = s.subqueues(q).takeFrom("x", id)[0]
	keeps("a subqueue")
}
