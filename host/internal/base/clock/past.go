package clock

import "time"

// A clock can be set back, so the stored time of a past event can lie in the future. Later events then have earlier times.

// Tolerance is how far the clocks of hosts and brokers may differ.
const Tolerance = 5 * time.Second

// InFuture reports whether the time of a past event cannot be right by the clock that shows now.
func InFuture(t, now time.Time) bool { return t.Round(0).Sub(now) > Tolerance }

// Rebased returns what the wall clock would have shown at t if it had been set as it is now. t must be from time.Now in this
// process, without a call of UTC or Round.
func Rebased(t time.Time) time.Time {
	now := time.Now()
	return now.Round(0).Add(t.Sub(now))
}

// Latest returns the stored time of an event, unless that lies in the future of the moment at which this process has learnt of the
// event. Then it returns that moment. So the time stays untrusted when the clock reaches it. learnt is as for Rebased, or zero.
func Latest(event, learnt time.Time) time.Time {
	if moment := Rebased(learnt); !learnt.IsZero() && InFuture(event, moment) {
		return moment
	}
	return event
}

// Precedes reports whether something with the time t came before an event, of which this process has learnt as for Latest. If t lies
// in the future too, both times are from the same clock.
func Precedes(t, event, learnt time.Time) bool {
	return t.Before(event) && (t.Before(Latest(event, learnt)) || InFuture(t, time.Now()))
}
