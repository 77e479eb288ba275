package stage

import (
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/config/policy"
)

// Answer says why a message does not run now. Without an End, the message is put back, which costs it no attempt.
type Answer struct {
	// Delay is how long a message that is put back stays at the broker.
	Delay time.Duration
	// Deferred is true if the message is put back because its handler asked to wait. Lists of waiting messages then show the
	// reason of its last run.
	Deferred bool
	// EvenIfCancelled puts the message back although it was cancelled. Otherwise a cancelled message ends here.
	EvenIfCancelled bool

	// End is how the attempt ends without a run. The worker first publishes Attempt.FollowUps, if a stage has set any.
	End *End
	// UnlessDone makes the worker call Stage.Recall first, because an earlier delivery may have done the message's work. If a
	// stage answers there, that answer replaces this one.
	UnlessDone bool
}

// PutBack returns the answer that sends a message back to the broker for a time.
func PutBack(delay time.Duration) *Answer { return &Answer{Delay: delay} }

// EndAs returns the answer that ends an attempt without a run.
func EndAs(end End) *Answer { return &Answer{End: &end} }

// EndUnlessDone is EndAs with Answer.UnlessDone.
func EndUnlessDone(end End) *Answer { return &Answer{End: &end, UnlessDone: true} }

// End is how an attempt has ended.
type End struct {
	policy.Ending
	// Name is the outcome in the ledger, the metrics and a reply. The default is the word of the abi.End.
	Name string
	// MergedInto is the id of the message that runs in place of this one, or "". MergedTicket is that message's ticket, if it is known.
	MergedInto, MergedTicket string
	// NoReply is true if another delivery of the message has replied to the sender, or will do so.
	NoReply bool
}

// Word returns the outcome in one word, such as "success".
func (e *End) Word() string {
	if e.Name != "" {
		return e.Name
	}
	return e.End.Word()
}

// NewEnd returns an End of the given kind.
func NewEnd(kind policy.Kind, cause abi.Cause, text string) End {
	return End{Ending: policy.Ending{Kind: kind, End: abi.End{Cause: cause, Text: text}}}
}

// Ordinary returns an End that the policy decides by its cause and outcome.
func Ordinary(end abi.End) End { return End{Ending: policy.Ending{End: end}} }

// Success returns the End of a run that has succeeded.
func Success() End {
	return Ordinary(abi.End{Cause: abi.Returned, Outcome: abi.Outcome{Kind: abi.Success}})
}

// Cancelled returns the End of a message that was cancelled. text is the error of its last run, or "".
func Cancelled(text string) End { return NewEnd(policy.Ordinary, abi.Cancelled, text) }

// DeadLetter returns the End of a message that must not run, and becomes a dead letter.
func DeadLetter(reason string) End {
	end := NewEnd(policy.Hopeless, abi.Limit, reason)
	end.Name = abi.Permanent.String()
	return end
}

// Merged returns the End of a message whose work is done by the message with that id and ticket.
func Merged(outcome, id, ticket string) End {
	end := NewEnd(policy.Needless, "", "merged into message "+id)
	end.Name = outcome
	end.MergedInto = id
	end.MergedTicket = ticket
	return end
}

// SendFailed returns the End of a run whose follow-up messages were not sent.
func SendFailed(cause abi.Cause, text string) End {
	return NewEnd(policy.Ordinary, cause, "message_send: "+text)
}

// Succeeded reports whether a handler has returned success.
func Succeeded(end abi.End) bool {
	return end.Cause == abi.Returned && end.Outcome.Kind == abi.Success
}

// Failed reports whether a run has neither succeeded nor asked for a delay or a pause.
func Failed(end abi.End) bool {
	if end.Cause != abi.Returned {
		return true
	}
	switch end.Outcome.Kind {
	case abi.Success, abi.Delay, abi.Pause:
		return false
	}
	return true
}
