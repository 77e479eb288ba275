package drivertest

import (
	"github.com/guesthand/guesthand/drivers"
)

// orderOfSending: Delivery.Order never makes a later message look older, and it survives a Requeue. Otherwise debounce
// would drop the last change.
func orderOfSending(s *suite) {
	q, sent := s.worker("a"), numbered("m", 3)
	for _, id := range sent {
		s.send(q, id)
	}
	var first []drivers.Order
	for i, d := range s.takeByID(q, sent...) {
		first = append(first, place(d))
		if i > 0 && first[i].Series == first[i-1].Series && first[i].Number < first[i-1].Number {
			s.Errorf("the messages have the order %v", first)
		}
		s.settle(q, drivers.Settlement{Delivery: d, Verdict: drivers.Requeue})
	}
	for i, d := range s.takeByID(q, sent...) {
		if place(d) != first[i] {
			s.Errorf("%s had the order %v, and has %v after a Requeue", d.ID, first[i], place(d))
		}
		s.ack(q, d)
	}
}

func place(d *drivers.Delivery) drivers.Order {
	if d.Order.Series == "" {
		return drivers.Order{Number: uint64(d.EnqueuedAt.UnixNano())}
	}
	return d.Order
}

// samePlace: a message must not look like another one of its series. Otherwise a durable run would not know its journal.
func (s *suite) samePlace(d, first *drivers.Delivery, after string) {
	s.Helper()
	got, want := place(d), place(first)
	if (got.Series == want.Series && got != want) || d.EnqueuedAt.UnixMilli() != first.EnqueuedAt.UnixMilli() {
		s.Errorf("%s had the order %v and the time %v, and has %v and %v after %s", d.ID, want, first.EnqueuedAt, got, d.EnqueuedAt, after)
	}
}
