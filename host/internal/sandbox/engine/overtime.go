package engine

import (
	"errors"
	"time"

	"github.com/tetratelabs/wazero/api"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/profile"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

// errOverTime is errEnded for a run that has used up its time. wazero adds the guest's calls to an error of this kind.
var errOverTime = errors.New("the run's time is over")

// inquiryTime bounds the search for the place of a timeout. The search usually takes less than a millisecond in a script,
// and some milliseconds in Go.
const inquiryTime = 250 * time.Millisecond

// unwinder returns the value with which abort unwinds the guest. Inner modules pass only errEnded on.
func (e *ending) unwinder() error {
	if e.overTime && len(e.c.run.m.program.inner) == 0 {
		return errOverTime
	}
	return errEnded
}

// locate finds out where the guest was when its time was over. It notes the stack, and returns the place for the error text,
// or "". err is the error from calling the guest's entry. The guest is already unwound, but its memory still has its calls.
func (e *ending) locate(inst *instance, err error) (place string) {
	r := &e.c.run
	p := r.m.program
	if !e.overTime || err == nil || r.starting || p.code.Machine.ClosesOnDone {
		return ""
	}
	calls := p.functions().Calls(err)
	end := time.Now().Add(inquiryTime)
	frames := profile.StackAfterEnd(inst.mod, inst.guest, calls, end, func(f api.Function) ([]uint64, error) {
		return e.c.inquire(inst, f, end)
	})
	place, e.trap.Stack = profile.Describe(frames)
	if len(frames) == 0 {
		place, e.trap.Stack = p.functions().Locate(calls)
	}
	return place
}

// inquire calls a function with which the guest describes its stack.
func (c *Call) inquire(inst *instance, describe api.Function, end time.Time) ([]uint64, error) {
	r := &c.run
	entry := r.function
	// The description may ask for memory, and a refusal must not change the run's end.
	overLimit := inst.memory.overLimit
	hostFull := inst.memory.hostFull
	r.function = describe
	r.inquiryEnd = end
	address, err := describe.Call(c)
	r.inquiryEnd = time.Time{}
	r.function = entry
	inst.memory.overLimit = overLimit
	inst.memory.hostFull = hostFull
	return address, err
}

// answerInquiry takes the place of every host function while the guest describes its stack. That is not the work of its
// message, so the guest may only compute, only for a moment, and within its limit for the stack.
func (r *run) answerInquiry(function string) {
	if function != rewrite.YieldName || time.Now().After(r.inquiryEnd) || r.watchdog.stackTooLarge() {
		panic(errEnded)
	}
}
