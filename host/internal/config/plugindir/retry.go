package plugindir

import (
	"errors"
	"time"
)

// This file says when a failed load is tried again.

// refusedPause is the time until a module is tried again that could not be compiled because this
// machine was short of memory or time, or that could not be kept.
const refusedPause = time.Minute

// errSlowStart means that a start has used up start_timeout. That counts the wall clock, so the module may be fine.
var errSlowStart = errors.New("the machine may have been busy, so a running host tries again")

// errWorkerStart is the same for a start that can use servers.
var errWorkerStart = errors.New("a running host tries again, in case a server was away")

// retriedError is a failed load with the reason for another try: errSlowStart, errWorkerStart or ErrUnread.
type retriedError struct{ cause, reason error }

func (e *retriedError) Error() string   { return e.cause.Error() + "; " + e.reason.Error() }
func (e *retriedError) Unwrap() []error { return []error{e.cause, e.reason} }

// Cause returns the error of a load without the remark that the Directory tries again.
func Cause(err error) error {
	var later *retriedError
	if errors.As(err, &later) {
		return later.cause
	}
	return err
}

const (
	// slowStartPause is the least time until a start that was slow is tried again.
	slowStartPause = 5 * time.Second
	// pausePerCPU times what a failed start has used of a processor is also the least time. A start that loops for 30 seconds is
	// tried again after four minutes, and in the end every four hours.
	pausePerCPU = 8
	// maxDoublings is how often the pause doubles.
	maxDoublings = 6
)

// costlyError is a failed start with the processor time that it has used.
type costlyError struct {
	error
	cpu time.Duration
}

func (e *costlyError) Unwrap() error { return e.error }

// backOff returns the time until the next try of a start that has failed with err, after so many earlier failures.
func backOff(minimum time.Duration, err error, failures int) time.Duration {
	if failed, ok := errors.AsType[*costlyError](err); ok {
		minimum = max(minimum, pausePerCPU*failed.cpu)
	}
	return minimum << min(failures, maxDoublings)
}
