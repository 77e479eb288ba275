package engine

import (
	"fmt"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/peek"
)

const (
	// timeSlice is how long a guest computes before it lets other goroutines use its processor. Go itself would preempt
	// the guest only after ten times as long.
	timeSlice = time.Millisecond
	// costlyBytes is how many bytes a host function may touch without checking the deadline.
	costlyBytes = 16 << 10
	// stackPerCall is how much stack each call of Config.CallDepth may use on average, in bytes. wazero keeps
	// the stack on the Go heap, outside the handler's memory, and itself stops only at 100 MB.
	stackPerCall = 2 << 10
	// keptStack is the size up to which a stack is always allowed, and may stay with an idle instance.
	keptStack = 1 << 20
)

// watchdog ends a run that was stopped, or that exceeds its deadline, its processor time, its stack or the host's memory.
// It has no goroutine: host functions and the guest's injected counters call it. A method that ends the run does not return.
type watchdog struct {
	c             *Call
	memoryChecked time.Time
	startCounts   bool // the run has started an instance for its message, and Config.CPU includes that start
}

// begin sets the deadline to timeout after now.
func (w *watchdog) begin(now time.Time, timeout time.Duration) {
	w.c.stop.Begin(now.Add(timeout))
	w.memoryChecked = now
}

// beginStart sets the limits of an instance's start.
func (w *watchdog) beginStart(now time.Time) {
	r := &w.c.run
	cfg := &r.m.cfg
	forMessage := r.ownProcessor.m != nil // only Module.Run begins that processor for a customer's handler
	w.startCounts = forMessage && cfg.CPU > 0 && cfg.Customer != ""
	timeout := cfg.StartTimeout
	if w.startCounts && r.m.hasCPUDeadline() {
		timeout = min(timeout, cfg.CPU)
	} else if w.startCounts {
		r.processor.limitTo(cfg.CPU)
	}
	w.begin(now, timeout)
}

// beginMessage sets the limits of a message's run, which has its instance now. The run has spent starting on the instance's start.
func (w *watchdog) beginMessage(began time.Time, starting time.Duration) {
	m := w.c.run.m
	now := began.Add(starting)
	switch {
	case m.hasCPUDeadline() && w.startCounts:
		w.begin(now, m.cfg.CPU-starting)
	case m.hasCPUDeadline():
		w.begin(now, m.cfg.CPU)
	default:
		w.begin(now, m.cfg.Timeout)
		if m.cfg.CPU > 0 && !w.startCounts {
			w.c.run.processor.limitTo(m.cfg.CPU)
		}
	}
}

// hasCPUDeadline reports whether Config.CPU limits the elapsed time of a run. A module without injected counters may never
// call the host, so only a deadline can stop it.
func (m *Module) hasCPUDeadline() bool {
	return m.cfg.CPU > 0 && m.cfg.CPU < m.cfg.Timeout && m.program.code.Machine.ClosesOnDone
}

// check ends the run if it was stopped or is over a limit, or if the host is out of memory. At the end of a time slice it
// lets other work use the processor.
func (w *watchdog) check() {
	r := &w.c.run
	r.processor.resume()
	now := w.checkTime()
	w.checkMemory(now)
	if r.processor.overLimit(now) {
		r.ending.abortOverCPU(fmt.Sprintf("processor time of %s exceeded (cpu)%s", r.m.cfg.CPU, w.startNote()))
	}
	r.processor.share(now, r.scope)
	r.scope.throttle()
}

// charge calls check if a host function has touched many bytes. Otherwise thousands of expensive calls could follow each
// other before the guest yields.
func (w *watchdog) charge(bytes int) {
	if bytes > costlyBytes {
		w.check()
	}
}

// yield is called when the guest has computed for a while. Beyond what check does, it checks the stack.
func (w *watchdog) yield() {
	w.check()
	w.checkStack()
}

// resume must follow every wait, because the run may have been stopped meanwhile.
func (w *watchdog) resume() { w.check() }

// checkTime ends the run if it was stopped or its deadline has passed. Otherwise it returns the current time.
func (w *watchdog) checkTime() time.Time {
	if cause := w.c.stop.Cause(); cause != "" {
		w.c.run.ending.forceStop(cause)
		panic(errEnded)
	}
	left := w.timeLeft()
	if left <= 0 {
		w.c.abort(abi.Timeout, w.timeoutText())
	}
	return w.c.stop.Deadline().Add(-left) // time.Until has read one clock, and time.Now would read two
}

// checkStack ends a run whose calls use too much stack. It cannot check a start section, because wazero calls that section
// through a function that the engine never sees.
func (w *watchdog) checkStack() {
	r := &w.c.run
	r.siblings().Measure((*innerRun)(w.c))
	if w.stackTooLarge() {
		w.c.abort(abi.Limit, fmt.Sprintf("call depth of %d exceeded, at %s a call", r.m.cfg.CallDepth, sizeText(stackPerCall)))
	}
}

func (w *watchdog) stackTooLarge() bool {
	r := &w.c.run
	return r.function != nil && peek.StackSize(r.function) > max(keptStack, r.m.cfg.CallDepth*stackPerCall)
}

// checkMemory ends a run that has taken more memory than was reserved for it, if the process is over its limit. A guest
// does not ask the host before it writes to the pages of its image, or before its stack grows.
func (w *watchdog) checkMemory(now time.Time) {
	inst := w.c.run.instance
	if inst == nil || now.Sub(w.memoryChecked) < timeSlice {
		return
	}
	w.memoryChecked = now
	if inst.m.engine.budget.Exceeded(now) && !inst.memory.reserveImplicit(inst.implicitMemory()) {
		w.abortHostFull()
	}
}

// abortHostFull ends a run for which the host has no more memory.
func (w *watchdog) abortHostFull() {
	w.c.run.calls.memory.hostFull = true
	w.c.abort(abi.Interrupted, w.c.run.m.engine.budget.Text())
}

func (w *watchdog) timeLeft() time.Duration { return time.Until(w.c.stop.Deadline()) }

// startNote completes the text of a run that has exceeded Config.CPU.
func (w *watchdog) startNote() string {
	if w.startCounts {
		return ", including the start of an instance for this message"
	}
	return ""
}

func (w *watchdog) timeoutText() string {
	cfg := &w.c.run.m.cfg
	cpuComesFirst := w.startCounts && w.c.run.m.hasCPUDeadline() && cfg.CPU < cfg.StartTimeout
	if w.c.run.starting && !cpuComesFirst {
		return fmt.Sprintf("an instance takes longer than %s to start (start_timeout)", cfg.StartTimeout)
	}
	if w.c.run.m.hasCPUDeadline() {
		return fmt.Sprintf("time of %s exceeded (cpu)%s; waits count too, because the host cannot add its counters to this module",
			cfg.CPU, w.startNote())
	}
	return fmt.Sprintf("deadline of %s exceeded", cfg.Timeout)
}

// remaining returns the time that the guest has left: until its deadline, or until the host stops if that is earlier.
func (w *watchdog) remaining() time.Duration {
	r := &w.c.run
	message := r.scope.message()
	if message == nil {
		return min(w.timeLeft(), r.m.cfg.Timeout)
	}
	left := r.recording.timeLeft()
	// A durable run that is cut off continues on another host, so a stopping host must not change what the run does.
	if drainEnd := message.stop.DrainEnd(); drainEnd != nil && !r.recording.hasJournal() {
		if untilStop := time.Until(*drainEnd); untilStop < left {
			r.output.toldToStop = true
			return untilStop
		}
	}
	return left
}
