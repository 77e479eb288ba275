package background

import "time"

const (
	// writesTime is how long a round waits for calls that change something outside.
	writesTime = 4 * time.Second
	// readsTime is how long a round waits for calls that only read. Such a call may be an endless long poll.
	readsTime = 2 * time.Second
	// timersTime is how long a round waits for short timers between calls. Such a timer may be an endless heartbeat.
	timersTime = time.Second
	// longestPause is the time between two calls from which the calls no longer count as one piece of work.
	longestPause = 250 * time.Millisecond
)

// Round describes a guest that is waiting during one round of its stop. In each round the guest runs until it is quiet.
type Round struct {
	Took        time.Duration // since the round began
	SinceAnswer time.Duration // since the guest last got an answer to a call
	NextTimer   time.Duration // until the guest's earliest timer is due; negative if it has no timer
	Runnable    bool          // an event that the guest waits for has already happened
	Writing     bool          // a call that changes something outside has no answer yet
	Reading     bool          // another call has no answer yet, or a connection is waiting for a reply
}

// IsOver reports whether the guest is quiet, or has had all the time that its remaining work deserves.
func (r Round) IsOver() bool {
	switch {
	case r.Took > writesTime:
		return true
	case r.NextTimer == 0, r.Runnable, r.Writing:
		return false
	case r.Took > readsTime:
		return true
	case r.Reading:
		return false
	}
	timerSoon := r.NextTimer > 0 && r.NextTimer < longestPause
	return !timerSoon || r.Took > timersTime || min(r.Took, r.SinceAnswer) > longestPause
}
