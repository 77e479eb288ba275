package admit

import (
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/store/limit"
)

// Message is a delivery as the room and its rules see it. One goroutine at a time owns a Message: the receiver, a slot,
// or the goroutine that holds it while it waits. Other goroutines may only call Status.
type Message struct {
	*drivers.Delivery
	Owner   Owner
	Handler *config.Handler // set before the rules are asked

	gate  *gate   // the gate of the message's job
	line  lineKey // what a rule has last made the message wait for
	level drivers.Level
	// alone is true for a suspected poison message that must run while no other suspect is held. Otherwise the broker
	// would also count a crash against the other suspects.
	alone   bool
	counted bool         // true while suspects.waiting counts this message
	limited bool         // true if a shared limit has refused the message, and has not admitted it since
	claim   *limit.Claim // the message's claim under the shared limits; nil if its handler has no such limits
	// causedLoad is true if the handler's budget has admitted the message, and is charged for the start of the module for it. The
	// message then runs even if that start has used up the budget. Otherwise each period could pay for a start, and for no run.
	causedLoad bool
	// reserved is the place that the message acquired while it was held, or nil. The room's lock guards the field until
	// the message leaves the backlog.
	reserved *reservation
	woken    bool // true if the message entered the backlog after being held; guarded by the room's lock

	// bytes and resultBytes are what the message and its run's result take of the host's Memory.
	bytes, resultBytes int64

	overtaken int // how many messages of higher priority have passed it in the backlog; guarded by the room's lock

	fairEntry atomic.Pointer[fairEntry] // set while the message waits in a fair queue; nil in other queues
	status    atomic.Pointer[Status]    // nil unless a rule made it wait
}

// Owner is what the room needs from the worker's state for a message.
type Owner interface {
	// Cancelled reports whether an operator cancelled the message.
	Cancelled() bool
	// Interrupt stops the message's run.
	Interrupt()
	// OnStop registers f to be called when the message is cancelled or its lease ends. If that has already happened, f
	// is called at once.
	OnStop(f func())
}

// Status is why a message waits, and since when it has done so for this reason.
type Status struct {
	Why   Reason
	Since time.Time
}

// Status says why a message waits. In a fair queue, a message behind the first one of its customer reports the reason
// of that first message.
func (m *Message) Status() Status {
	if own := m.status.Load(); own != nil {
		return *own
	}
	status := Status{Turn, m.Received}
	if s := m.fairEntry.Load(); s != nil {
		if first := s.c.status.Load(); first != nil && first.Why != Turn {
			status.Why = first.Why
			status.Since = clock.Later(status.Since, first.Since)
		}
	}
	return status
}

// waits records why the message waits. The start time changes only if the reason does.
func (m *Message) waits(why Reason) {
	m.line = lineKey{}
	status := m.Status()
	if status.Why != why {
		status = Status{why, time.Now()}
	}
	m.status.Store(&status)
}

// PauseJob lets no run of the message's job start on this host until t. Slot.Admit must have been called for the
// message.
func (m *Message) PauseJob(t time.Time) { m.gate.pause(t) }
