// Package stop holds the two things that end a run from outside: its deadline, and a request to stop.
package stop

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/abi"
)

// causes are the reasons that Stop accepts. Signal.state is an index into them, and index 0 means that the run goes on.
var causes = [...]abi.Cause{"", abi.Interrupted, abi.LeaseLost, abi.Cancelled}

// finished is the value of Signal.state after Finish.
const finished = uint32(len(causes))

// Signal tells one run when to end. The zero value has no deadline and is not stopped. Any goroutine may call Stop,
// Cause, SetDrainEnd and DrainEnd. The other methods are for the run itself.
//
// The guest compares the deadline with the clock whenever it yields, so most runs need no timer, channel or goroutine.
type Signal struct {
	state    atomic.Uint32
	drainEnd atomic.Pointer[time.Time]
	deadline time.Time
	alarm    alarm
}

// Reset prepares the signal for another run.
func (s *Signal) Reset() {
	s.state.Store(0)
	if s.drainEnd.Load() != nil { // a load is much cheaper than a store
		s.drainEnd.Store(nil)
	}
	s.Begin(time.Time{})
}

// Begin sets a new deadline. The contexts of the previous deadline end, so nothing may still wait for them.
func (s *Signal) Begin(deadline time.Time) {
	s.deadline = deadline
	s.alarm.reset()
}

// MoveDeadline changes the deadline, but not the timers of the channel and the context that were already handed out.
func (s *Signal) MoveDeadline(deadline time.Time) { s.deadline = deadline }

// Deadline returns the deadline, or the zero time if there is none.
func (s *Signal) Deadline() time.Time { return s.deadline }

// Stop asks the run to end. An unknown cause counts as abi.Cancelled. Only the first call before Finish has an effect.
func (s *Signal) Stop(cause abi.Cause) {
	index := slices.Index(causes[:], cause)
	if index <= 0 {
		index = slices.Index(causes[:], abi.Cancelled)
	}
	if s.state.CompareAndSwap(0, uint32(index)) {
		s.alarm.ring()
	}
}

// Cause returns the cause that Stop was given. It returns "" before Stop, and after Finish.
func (s *Signal) Cause() abi.Cause { return causeAt(s.state.Load()) }

// Finish makes later calls of Stop ineffective, and ends the context. It returns the cause of an earlier Stop, or "".
func (s *Signal) Finish() abi.Cause {
	cause := causeAt(s.state.Swap(finished))
	s.alarm.release()
	return cause
}

func causeAt(state uint32) abi.Cause {
	if state < finished {
		return causes[state]
	}
	return ""
}

// SetDrainEnd sets the time at which the host will stop. The zero time means that the host is not stopping.
func (s *Signal) SetDrainEnd(t time.Time) {
	if t.IsZero() {
		s.drainEnd.Store(nil)
		return
	}
	s.drainEnd.Store(&t)
}

// DrainEnd returns the time at which the host will stop, or nil if the host is not stopping.
func (s *Signal) DrainEnd() *time.Time { return s.drainEnd.Load() }

// MayWait reports whether a run that has not begun may go on waiting. If the host is stopping, MayWait interrupts the run.
func (s *Signal) MayWait() bool {
	if s.DrainEnd() != nil {
		s.Stop(abi.Interrupted) // has no effect if the run is already stopped
	}
	return s.Cause() == ""
}

// Done returns a channel that is closed by Stop and at the deadline.
func (s *Signal) Done() <-chan struct{} {
	done := s.alarm.channel(s.deadline)
	if s.Cause() != "" { // Stop may have come before the channel existed
		s.alarm.ring()
	}
	return done
}

// Err returns the error that a context.Context would return beside the channel of Done.
func (s *Signal) Err() error {
	if s.Cause() != "" {
		return context.Canceled
	}
	if s.alarm.hasRung() {
		return context.DeadlineExceeded
	}
	return nil
}

// Context returns a context that ends with Stop, with Finish and at the deadline. The context stays ended when the Signal
// serves another run. It comes from the standard library, so contexts that are derived from it need no goroutine.
func (s *Signal) Context() context.Context {
	ctx := s.alarm.context(s.deadline)
	if s.Cause() != "" { // Stop may have come before the context existed
		s.alarm.ring()
	}
	return ctx
}

// End returns the end of a run that was stopped with the given cause.
func End(cause abi.Cause) abi.End {
	text := "cancelled by an operator"
	switch cause {
	case abi.Interrupted:
		text = "interrupted: the host is stopping"
	case abi.LeaseLost:
		text = "lease lost: the broker took the message back"
	}
	return abi.End{Cause: cause, Text: text}
}
