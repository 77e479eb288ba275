package policy

import (
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
)

// Ending has all facts about the end of an attempt that a decision depends on. An attempt can also end without a run.
type Ending struct {
	abi.End
	Kind Kind
	// RetryRefused is the reason why the broker can never requeue the message, or "". A message that should run again then
	// becomes a dead letter, because it would otherwise stall again and again.
	RetryRefused string
}

// Kind says how an Ending counts, where its abi.End alone does not tell.
type Kind int

// The kinds of Ending. The last three leave the message's tally as it is, and use the End's text as the reason.
const (
	// Ordinary ends are decided by their cause and outcome; see Decide.
	Ordinary Kind = iota
	// Blocked is an interruption whose cause will last for a while, such as a database that is down. The message returns
	// later after each interruption, because an immediate retry would end the same way.
	Blocked
	// Unstored is an interruption because the host could not store what the settlement depends on, such as a task's
	// result. The message returns after one or two seconds.
	Unstored
	// Hopeless means that no further run could help. The message becomes a dead letter.
	Hopeless
	// Needless means that the message's work is done, or that another message does it. The message is acknowledged.
	Needless
	// RejectedBefore means that the handler rejected the message in an earlier delivery. The message is rejected again.
	RejectedBefore
)

// longestBlock is the largest random part of the delay of a Blocked message.
const longestBlock = time.Minute

// Conclude says what becomes of a message after an attempt. rnd returns numbers in [0, 1); nil means no jitter.
func Conclude(e *Ending, m *Message, p *Policy, now time.Time, rnd func() float64) Decision {
	switch e.Kind {
	case Hopeless:
		return Decision{Verdict: drivers.Dead, Tally: m.Tally, Reason: e.Text}
	case Needless:
		return Decision{Verdict: drivers.Ack, Tally: m.Tally, Reason: e.Text}
	case RejectedBefore:
		return Decision{Verdict: drivers.Reject, Tally: m.Tally, Reason: e.Text}
	}
	if e.Cause == abi.Returned && e.Outcome.Kind == abi.Success { // as Decide would say, after copying its arguments
		return succeeded(m.Tally)
	}
	d := Decide(e.End, *m, *p, now, rnd)
	switch {
	case d.Verdict != drivers.Requeue:
	case e.RetryRefused != "":
		d.Verdict = drivers.Dead
		d.Delay = 0
		d.Reason = e.RetryRefused
	case e.Kind == Blocked:
		seconds := min(d.Tally.Interruptions, int(longestBlock/time.Second))
		d.Delay = spread(time.Duration(seconds)*time.Second, rnd)
	case e.Kind == Unstored:
		d.Delay = spread(time.Second, rnd)
	}
	return d
}

// spread returns one second plus a random part of the window, so that messages that were interrupted together do not
// return together.
func spread(window time.Duration, rnd func() float64) time.Duration {
	if rnd == nil {
		return time.Second
	}
	return time.Second + time.Duration(unit(rnd())*float64(window))
}
