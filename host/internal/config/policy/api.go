// Package policy decides what becomes of a message after a run. It takes the outcome, the tally and
// the retry policy, and returns a settlement and the new tally. It is a pure function: no I/O, no
// clock, no randomness of its own, and it never panics.
//
// Unless a run succeeds or is cancelled, it adds one to exactly one of the tally's four counts. So
// attempt numbers go up by one for each run. Only failures spend the attempt budget, and only
// failures lengthen the backoff.
package policy

import (
	"fmt"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
)

// Backoff names a retry curve.
type Backoff string

// The curves.
const (
	None        Backoff = "none"        // at once
	Fixed       Backoff = "fixed"       // always Delay
	Exponential Backoff = "exponential" // min(Max, Base * Factor^(n-1)) after the n-th failure
)

// Jitter says how much of a backoff is random. It spreads out the retries of messages that failed
// at the same moment.
type Jitter string

// The kinds of jitter.
const (
	NoJitter   Jitter = ""     // the whole backoff
	HalfJitter Jitter = "half" // half of the backoff, plus a random part of the other half
	FullJitter Jitter = "full" // anything from zero to the backoff
)

// Policy is a complete `retry = {...}` key.
type Policy struct {
	MaxAttempts int // failures until the message is dead-lettered; 0: no limit
	Backoff     Backoff
	Delay       time.Duration // for Fixed
	Base        time.Duration
	Factor      float64
	Max         time.Duration
	Jitter      Jitter        // for Exponential
	MaxDelays   int           // 0: no limit
	MaxStalls   int           // one more stall dead-letters; 0: the first one does
	MaxAge      time.Duration // 0: no limit
	MaxWait     time.Duration // longest delay that a handler may ask for; 0: no limit
}

// Default is what `retry = {}` means.
func Default() Policy {
	return Policy{MaxAttempts: 3, Backoff: Exponential, Base: time.Second, Factor: 2,
		Max: 5 * time.Minute, Jitter: HalfJitter, MaxStalls: 5}
}

// Unset is the policy if neither queue nor handler has one: the first failure dead-letters.
func Unset() Policy {
	p := Default()
	p.MaxAttempts = 1
	return p
}

// Message is what Decide needs to know about the message.
type Message struct {
	Tally      drivers.Tally
	EnqueuedAt time.Time
	// MaxAttempts and MaxDelays are the producer's own limits; 0: none.
	MaxAttempts, MaxDelays int
	// Retention is how long the broker keeps the message; 0: for ever.
	Retention time.Duration
}

// Decision is what becomes of a message.
type Decision struct {
	// Verdict is zero if the lease was lost. Then the message must not be settled.
	Verdict drivers.Verdict
	Delay   time.Duration // for Requeue
	Tally   drivers.Tally // the message's new counts
	// Reason says why the message died or was rejected, or is the failure's text. It is empty after
	// a success.
	Reason string
	// Failure is true if the run counted as a failure.
	Failure bool
	// Pause is how long this host starts no new message of the job.
	Pause time.Duration
	// Shortened is true if MaxWait shortened the delay that the handler asked for.
	Shortened bool
}

// String describes the policy in a few words: "5 attempts, backoff 1s to 2m0s".
func (p Policy) String() string {
	attempts := fmt.Sprintf("%d attempts", p.MaxAttempts)
	switch p.MaxAttempts {
	case 0:
		attempts = "unlimited attempts"
	case 1:
		return "no retries"
	}
	switch p.Backoff {
	case Exponential:
		if p.Max == abi.MaxDelay {
			return fmt.Sprintf("%s, backoff from %s without cap", attempts, p.Base)
		}
		return fmt.Sprintf("%s, backoff %s to %s", attempts, p.Base, p.Max)
	case Fixed:
		return fmt.Sprintf("%s, %s apart", attempts, p.Delay)
	}
	return attempts + ", at once"
}
