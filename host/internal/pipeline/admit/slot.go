package admit

import (
	"context"
	"slices"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/config"
)

// Slot is the capacity for one concurrent run. One goroutine uses a Slot for one message after another. It calls Next
// and Admit, and if the message runs, also Begin and End.
type Slot struct {
	r         *Room
	places    []Place // the places that the current message has acquired, by the index of the rule
	ran       bool    // true once the run of the current message has begun
	gate      *gate
	leaveLine func() bool // nil unless the current message waits
	customer  *customer   // nil unless the queue is fair
}

// Progress says what Admit did with a message.
type Progress int

// The results of Admit.
const (
	Admitted Progress = iota + 1 // the message may run now
	Gone                         // the message is held or was put back; the caller must not touch it any more
	Again                        // the message has waited in the slot; look up its handler again, and call Admit again
	Needless                     // the message need not run; its Status says why
)

// NewSlot returns one more slot of the queue.
func (r *Room) NewSlot() *Slot { return &Slot{r: r, places: make([]Place, len(r.rules))} }

// Next releases the places of the slot's previous message, and waits for the next message. It returns nil if the queue
// stops.
func (s *Slot) Next() *Message {
	s.endWait()
	s.release()
	m := s.r.next()
	if m != nil && m.reserved != nil {
		s.places[m.reserved.rule] = m.reserved.place
		m.reserved = nil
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
	m.Handler = h
	m.gate = r.host.gates.of(h)
	m.gate.seenIn(r)
	for i, rule := range r.rules {
		if s.places[i] != nil { // The message acquired this rule's place while it waited.
			continue
		}
		place, w := rule(ctx, m, now)
		if place != nil {
			s.places[i] = place
		}
		if w != nil {
			s.release()
			return s.wait(ctx, m, i, w)
		}
	}
	if m.status.Load() != nil { // a load is much cheaper than a store
		m.status.Store(nil)
	}
	s.endWait()
	m.countStart()
	s.gate = m.gate
	s.customer = r.fair.begin(m)
	return Admitted
}

// Begin records the start of a run. The caller must call End when the run is over.
func (s *Slot) Begin(now time.Time) {
	s.ran = true
	s.r.begun.Add(1)
	s.gate.begin(now)
}

// End records the end of a run. taken is when Next returned the message, and began is when the run started.
func (s *Slot) End(taken, began time.Time) {
	ended := clock.Advance(began)
	s.r.ended.Add(1)
	s.gate.end(began, ended)
	s.r.ahead.average.add(ended.Sub(taken))
}

// NoteCutOff records that the run was ended at one of its limits. The job's next runs are then expected to be long, even if
// that limit is short, so that they leave a slot to other jobs.
func (s *Slot) NoteCutOff() { s.gate.lastLong.Store(clock.Ticks(time.Now())) }

// release releases all places of the current message, in the reverse order of the rules.
func (s *Slot) release() {
	s.r.fair.end(s.customer)
	for i, place := range slices.Backward(s.places) {
		if place != nil {
			place(s.ran)
			s.places[i] = nil
		}
	}
	s.ran = false
	s.customer = nil
}
