package engine

import (
	"context"

	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/tape"
)

// scope hides from host functions whether a Call lives for one message, or for the whole life of a worker instance. The
// type messageScope implements the first lifetime, and the type worker implements the second.
type scope interface {
	// message returns the Call of the message that the guest serves now, or nil between messages.
	message() *Call
	// context returns the context for the guest's calls of capabilities. It may outlive the Call.
	context() context.Context
	// capabilityRun returns the Call as capabilities see it.
	capabilityRun() capability.Run
	// throttle makes a guest wait if it has used more processor time than it may.
	throttle()
	// poll waits until poll_oneoff has an event to report. It returns true if the event is the earliest timer.
	poll(p *tape.Poll) (timerDue bool)
	// descriptor returns the exchange behind a file descriptor that the scope itself provides, such as wakeFD, or nil.
	descriptor(fd uint32) *exchange
	// attribute returns an attribute that only this scope has.
	attribute(name []byte) (value string, ok bool)
	// setSide notes whether the guest's next calls are for the message or for background work. It returns false if the
	// scope has no background work.
	setSide(side capability.Side) bool
}

// messageScope is the scope of a Call that lives for one message.
type messageScope Call

func (s *messageScope) message() *Call                  { return (*Call)(s) }
func (s *messageScope) context() context.Context        { return s.stop.Context() }
func (s *messageScope) capabilityRun() capability.Run   { return (*capabilityRun)(s) }
func (s *messageScope) throttle()                       {}
func (s *messageScope) poll(p *tape.Poll) bool          { return s.run.calls.poll(p) }
func (s *messageScope) descriptor(uint32) *exchange     { return nil }
func (s *messageScope) attribute([]byte) (string, bool) { return "", false }
func (s *messageScope) setSide(capability.Side) bool    { return false }
