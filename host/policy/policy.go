// Package policy is kept only for compatibility, and for the types of a configuration's retry key. It decides what
// becomes of a message after a run, from the run's outcome, the message's counts and the retry policy.
package policy

import (
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config/policy"
)

type (
	// Policy is a complete `retry = {...}` key.
	Policy = policy.Policy
	// Backoff names a retry curve.
	Backoff = policy.Backoff
	// Jitter says how much of a backoff is random.
	Jitter = policy.Jitter
	// Message is what Decide needs to know about a message.
	Message = policy.Message
	// Decision says what becomes of a message.
	Decision = policy.Decision
)

// The retry curves.
const (
	None        = policy.None        // retry at once
	Fixed       = policy.Fixed       // always wait for Delay
	Exponential = policy.Exponential // wait for min(Max, Base * Factor^(n-1)) after the n-th failure
)

// The kinds of jitter.
const (
	NoJitter   = policy.NoJitter   // the whole backoff
	HalfJitter = policy.HalfJitter // half of the backoff, plus a random part of the other half
	FullJitter = policy.FullJitter // anything from zero to the backoff
)

// Default returns what `retry = {}` means.
func Default() Policy { return policy.Default() }

// Unset returns the policy that holds if neither queue nor handler has one: the first failure makes a dead letter.
func Unset() Policy { return policy.Unset() }

// Decide says what becomes of a message after a run. rnd returns numbers in [0, 1); nil means no jitter.
func Decide(end abi.End, m Message, p Policy, now time.Time, rnd func() float64) Decision {
	return policy.Decide(end, m, p, now, rnd)
}

// Arrival checks a new delivery. If it returns true, the message must not run, and the Decision says what to do instead.
func Arrival(m Message, p Policy, now time.Time) (Decision, bool) { return policy.Arrival(m, p, now) }

// GivesWay reports whether a handler ended its run early because the host is stopping.
func GivesWay(end abi.End) bool { return policy.GivesWay(end) }

// Suspect reports whether a message has stalled so often that it may be killing its workers.
func Suspect(t drivers.Tally) bool { return policy.Suspect(t) }

// Unrouted decides about a message whose job has no handler. The message is put back for wait, and becomes a dead letter
// after tries times. If tries is 0 or less, there is no limit.
func Unrouted(m Message, wait time.Duration, tries int, job string, now time.Time) Decision {
	return policy.Unrouted(m, wait, tries, job, now)
}
