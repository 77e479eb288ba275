package stage

import (
	"strings"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config/policy"
)

// sparing is what Attempt.Spare has asked for.
type sparing struct {
	note  string
	delay time.Duration // 0 if Spare was not called
	done  bool          // the decision is changed
}

// Spare keeps the attempt from costing the message anything, whatever End it has or gets. A failure then counts as an interruption,
// and the message returns after the delay. Unless note is "", the message's errors get the failure, with the note at its
// beginning. A delay of 0 undoes an earlier call.
func (a *Attempt) Spare(note string, delay time.Duration) {
	a.sparing = sparing{note: note, delay: delay}
	a.decided = false
}

// PinNote keeps the note that begins with a text among the message's errors, when later errors push the oldest ones out.
func (a *Attempt) PinNote(prefix string) { a.pinned = prefix }

// TrimErrors returns as many of the errors as a message remembers. It may change the slice.
func (a *Attempt) TrimErrors(all []drivers.RunError) []drivers.RunError {
	for len(all) > drivers.MaxErrors {
		if a.pinned != "" && strings.HasPrefix(all[0].Text, a.pinned) {
			all[1] = all[0]
		}
		all = all[1:]
	}
	return all
}

// Spared reports whether Spare has changed the decision for the current End.
func (a *Attempt) Spared() bool {
	a.Decision()
	return a.sparing.done
}

// Noted reports whether the message's errors get the reason of a decision that Spare has changed.
func (a *Attempt) Noted() bool { return a.Spared() && a.sparing.note != "" }

func (a *Attempt) spareIfAsked() {
	s, d := &a.sparing, a.decision
	if s.done = s.delay > 0 && (d.Failure || d.Verdict == drivers.Dead); !s.done {
		return
	}
	a.decision = policy.Decide(abi.End{Cause: abi.Interrupted}, a.Facts, a.Policy, a.Now, nil)
	a.decision.Delay = s.delay
	a.decision.Reason = d.Reason
	if s.note != "" {
		a.decision.Reason = s.note + ": " + d.Reason
	}
}

// Sign gives a message that the run sends the header abi.HeaderCanary if it is due. Otherwise it removes that header, because
// handlers copy headers from their own messages. m.Headers must not be nil.
func (a *Attempt) Sign(queue string, m *drivers.Message) {
	m.Headers.Del(abi.HeaderCanary)
	if to := a.Queue.Host.Queues[queue]; a.Canary != "" && to != nil && to.Config().Route(m.Job) == a.Job {
		m.Headers.Set(abi.HeaderCanary, a.Canary)
	}
}
