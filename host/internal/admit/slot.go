package admit

import (
	"context"
	"slices"
	"time"

	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/base/clock"
)

// Slot is room for one run. One goroutine uses it for one message after another: Next, Admit, and for a run Begin and End.
type Slot struct {
	r        *Room
	places   []Place // that its message has, by rule
	ran      bool    // its run has begun
	gate     *gate
	customer *customer // nil unless the queue is fair
}

// Progress says what Admit did with a message.
type Progress int

// The results of Admit.
const (
	Admitted Progress = iota + 1 // it may run now
	Gone                         // it waits elsewhere: the caller must not touch it any more
	Again                        // it has waited in the slot, and its handler may have been replaced: start over
	Needless                     // it need not run; its Status says why
)

// NewSlot returns one more slot of the queue.
func (r *Room) NewSlot() *Slot { return &Slot{r: r, places: make([]Place, len(r.rules))} }

// Next gives back what the last message had, and waits for another one; nil if the queue stops.
func (s *Slot) Next() *Message {
	s.release()
	m := s.r.next()
	if m != nil && m.kept != nil {
		s.places[m.kept.rule], m.kept = m.kept.place, nil
	}
	return m
}

// Admit asks the rules about the slot's message, and carries out their answer. ctx must end when the queue stops.
func (s *Slot) Admit(ctx context.Context, m *Message, h *config.Handler, now time.Time) Progress {
	r := s.r
	if ctx.Err() != nil {
		s.release()
		r.PutBack(m, 0)
		return Gone
	}
	m.Handler, m.gate = h, r.host.gates.of(h)
	m.gate.seenIn(r)
	for i, rule := range r.rules {
		if s.places[i] != nil { // it got that while it waited
			continue
		}
		place, w := rule(ctx, m, now)
		s.places[i] = place
		if w != nil {
			s.release()
			return s.wait(ctx, m, i, w)
		}
	}
	m.status.Store(nil)
	m.countStart()
	s.gate, s.customer = m.gate, r.fair.begin(m)
	return Admitted
}

// Begin notes the start of a run. End must follow.
func (s *Slot) Begin(now time.Time) {
	s.ran = true
	s.gate.begin(now)
}

// End notes the end of a run. taken is when Next returned its message.
func (s *Slot) End(taken, began time.Time) {
	ended := clock.Advance(began)
	s.gate.end(began, ended)
	s.r.ahead.average.add(ended.Sub(taken))
}

// release gives back all places, the last one first.
func (s *Slot) release() {
	s.r.fair.end(s.customer)
	for i, place := range slices.Backward(s.places) {
		if place != nil {
			place(s.ran)
			s.places[i] = nil
		}
	}
	s.ran, s.customer = false, nil
}
