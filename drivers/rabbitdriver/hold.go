package rabbitdriver

import (
	"strconv"
	"time"
)

// Hold queues keep messages for 1 s, 2 s, 4 s and so on. All messages in one queue wait for the same time, so none
// is stuck behind one with a longer delay.
const (
	// maxStep is the longest hold, 2^22 s. Longer delays take several holds.
	maxStep = 22
	// overshoot allows a delay to be late by a twentieth of itself, which saves hops.
	overshoot = 20
	// spare is added to the time of each hold queue. Due times are rounded up, so a message that returned a moment
	// early would have to wait for another second.
	spare = time.Millisecond
)

func holdTime(step int) time.Duration { return time.Second << step }

// holdName returns the name of a step's hold queue, which has the seconds in it.
func (n names) holdName(step int) string {
	return n.holdPrefix + strconv.FormatInt(int64(holdTime(step)/time.Second), 10) + "s"
}

// maxStepFor returns the longest hold that is not above a limit, or the shortest one.
func maxStepFor(limit time.Duration) int {
	step := 0
	for step < maxStep && holdTime(step+1) <= limit {
		step++
	}
	return step
}

// hop chooses the next hold for the rest of a delay. It takes the shortest hold that covers the rest, if the
// message is then late by at most a second or a twentieth of the whole delay. Otherwise it takes the longest hold
// that fits into the rest.
func hop(remaining, whole time.Duration, maximum int) int {
	late := max(time.Second, whole/overshoot)
	for step := 0; step <= maximum; step++ {
		if holdTime(step)+spare >= remaining {
			if step == 0 || holdTime(step)-remaining <= late {
				return step
			}
			return step - 1
		}
	}
	return maximum
}
