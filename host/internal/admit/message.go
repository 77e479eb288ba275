package admit

import (
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/limit"
)

// Message is a delivery as the room and its rules see it. One goroutine at a time has it: the receiver, a slot, or the one
// that holds it. Others may only call Status.
type Message struct {
	*drivers.Delivery
	Owner   Owner
	Handler *config.Handler // set before the rules are asked

	gate  *gate // of its handler
	level drivers.Level
	// alone: a suspected poison message. It must run with no other suspect held, or the broker would blame
	// the others for a crash.
	alone   bool
	counted bool         // suspects counts it as waiting
	limited bool         // a limit of all hosts had no room for it, and has had none since
	claim   *limit.Claim // under these limits; nil if its handler has none
	kept    *kept        // what it got while it was held; guarded by the room's lock until it leaves the backlog
	woken   bool         // it was held before it came to the backlog; guarded by the room's lock

	overtaken int // by so many of higher levels in the backlog; guarded by the room's lock

	seat   atomic.Pointer[seat]   // its place in a fair queue until it runs; nil in other queues
	status atomic.Pointer[Status] // nil unless a rule made it wait
}

// Owner is the worker's side of a message.
type Owner interface {
	// Cancelled reports whether an operator cancelled the message.
	Cancelled() bool
	// Interrupt stops its run.
	Interrupt()
	// OnStop has f called when the message is cancelled or its lease ends; at once if that has happened.
	OnStop(f func())
}

// Status is why a message waits, and since when it has done so for this reason.
type Status struct {
	Why   Reason
	Since time.Time
}

// Status says why a message waits. In a fair queue, the messages of a customer wait for what the first one waits for.
func (m *Message) Status() Status {
	if own := m.status.Load(); own != nil {
		return *own
	}
	status := Status{Turn, m.Received}
	if s := m.seat.Load(); s != nil {
		if first := s.c.status.Load(); first != nil && first.Why != Turn {
			status.Why = first.Why
			if first.Since.After(status.Since) {
				status.Since = first.Since
			}
		}
	}
	return status
}

// waits notes the answer of a rule.
func (m *Message) waits(why Reason) {
	status := m.Status()
	if status.Why != why {
		status = Status{why, time.Now()}
	}
	m.status.Store(&status)
}

// PauseJob lets no run of the message's job start on this host until t. The rules must have been asked about the message.
func (m *Message) PauseJob(t time.Time) { m.gate.pause(t) }
