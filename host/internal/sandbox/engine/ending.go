package engine

import (
	"errors"

	"github.com/tetratelabs/wazero/sys"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/check"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/crash"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/stop"
)

// errEnded unwinds a guest after the host has decided to end the run. wazero passes an ExitError through unchanged,
// and a guest cannot create this particular value.
var errEnded = sys.NewExitError(sys.ExitCodeContextCanceled)

// interruption says why a run has ended with abi.Interrupted.
type interruption uint8

const (
	// byCapability means that a capability's session has interrupted the run, for example because its database is down.
	// The engine notes every other cause itself, so this cause is the zero value.
	byCapability interruption = iota
	// byShortage means that the host lacked something that the run needs: memory, its journal, or an instance that starts.
	byShortage
	// byStop means that Call.Stop has ended the run.
	byStop
	// byWear means that the run has met a limit of its instance, of which earlier work had used a part.
	byWear
)

// ending works out how a run has ended, from what the host has done or seen itself.
type ending struct {
	c *Call
	endState
}

// endState is the state of ending. A worker instance copies it to the Call of its message.
type endState struct {
	forced       bool // the host has ended the run, and forcedEnd says how
	forcedEnd    abi.End
	interruption interruption
	overTime     bool       // the host has ended the run for its deadline or its processor time
	trap         crash.Trap // the zero value unless the guest has trapped; after overTime it has only the stack
}

// force decides how the run ends, unless that is already decided.
func (e *ending) force(end abi.End) {
	if !e.forced {
		e.forced = true
		e.forcedEnd = end
	}
}

// forceStop is force for a run that Call.Stop has stopped.
func (e *ending) forceStop(cause abi.Cause) {
	if !e.forced {
		e.force(e.stopped(cause))
	}
}

// abort ends the run from within a host function, and does not return. If the run has already ended, the first end stands.
func (e *ending) abort(end abi.End) {
	if !e.forced && end.Cause == abi.Timeout {
		e.overTime = true
	}
	e.force(end)
	panic(e.unwinder())
}

// abortOverCPU is abort for a run that has used up its processor time.
func (e *ending) abortOverCPU(text string) {
	if !e.forced {
		e.overTime = true
	}
	e.abort(abi.End{Cause: abi.Limit, Text: text})
}

// stopped returns the end of a run that Call.Stop has stopped.
func (e *ending) stopped(cause abi.Cause) abi.End {
	e.interruption = byStop
	return stop.End(cause)
}

// starved returns Result.Starved for the run's final end. An interruption by a capability counts only if the run uses the
// handler's resource: through the seat of its message, or through the seat of a worker instance.
func (e *ending) starved(end *abi.End) bool {
	if end.Cause != abi.Interrupted {
		return false
	}
	if e.interruption == byCapability {
		return e.c.Seat != nil || e.c.run.m.kind.Background
	}
	return e.interruption == byShortage
}

// catchAbort runs a step that may abort the run while no function of the guest is running. Within a guest's function,
// wazero would catch the abort.
func catchAbort(step func()) {
	defer func() {
		if p := recover(); p != nil && p != errEnded && p != errOverTime {
			panic(p)
		}
	}()
	step()
}

// reportsSuccess reports whether the guest has declared a success. err is the error from calling its entry.
func (e *ending) reportsSuccess(inst *instance, err error) bool {
	if e.forced {
		return e.forcedEnd.Outcome.Kind == abi.Success
	}
	return err == nil && inst.stack[0] == 0
}

// ofMessage sets the end of a message's run. err is the error from calling the guest's entry, and stopCause is the cause
// that Call.Stop was given, or "".
func (e *ending) ofMessage(inst *instance, err error, stopCause abi.Cause, end *abi.End) {
	r := &e.c.run
	switch {
	case err != nil || e.forced:
		*end = e.ofFailure(inst, err, stopCause)
	case r.m.program.dialect == Extism:
		*end = e.ofOutcome(abi.DecodeExit(uint32(inst.stack[0])))
	case inst.stack[0] == 0 || r.m.program.dialect == Command: // the common case
		end.Cause = abi.Returned
		end.Outcome.Kind = abi.Success
	default:
		*end = e.ofOutcome(abi.DecodeNative(int64(inst.stack[0])))
	}
	succeeded := end.Outcome.Kind == abi.Success
	if inst.memory.overLimit && succeeded {
		r.refusals.note(capability.Refusal{Class: capability.OverLimit, Why: r.m.cfg.memoryText()})
	}
	takenAway := end.Cause == abi.LeaseLost || end.Cause == abi.Cancelled
	if inst.memory.hostFull && (!succeeded || r.refusals.strict) && !takenAway {
		*end = abi.End{Cause: abi.Interrupted, Text: r.m.engine.budget.Text()}
		e.interruption = byShortage
	}
}

// ofOutcome returns the end of a run whose guest has returned a code. The text of a failure includes the guest's own text.
func (e *ending) ofOutcome(o abi.Outcome) abi.End {
	dialect := e.c.run.m.program.dialect
	if o.Kind == abi.Success && dialect == Extism && e.c.run.output.errorText != "" {
		// In Extism a call that sets an error has failed, whatever it returns.
		o = abi.Outcome{Kind: abi.Retry, Code: abi.CodeRetry}
	}
	end := abi.End{Cause: abi.Returned, Outcome: o}
	if o.Kind == abi.Success {
		return end
	}
	text, crashed := e.guestText()
	if crashed && dialect == Command { // the exit code of a crash says nothing
		o.Text = ""
	}
	if text == "" && dialect == Extism && o.Code == abi.CodeRetry { // the usual code of a failure there, and no choice of a retry
		text = "the plug-in returned 1, and set no error"
	}
	end.Text = e.explain(joinText(o.Text, text, ": "))
	return end
}

// ofFailure returns the end of a run or a start in which the guest's function did not return.
func (e *ending) ofFailure(inst *instance, err error, stopCause abi.Cause) abi.End {
	end := e.observed(err, stopCause)
	switch end.Cause {
	case abi.Returned: // a command has exited
		// If memory was refused, an unknown code means a crash: language runtimes then exit with a small number
		// of their own.
		if isDefinedCode(end.Outcome.Code) || !inst.memory.overLimit {
			return e.ofOutcome(end.Outcome)
		}
		return e.outOfMemory()
	case abi.Trap, abi.Exit, abi.Load:
		if inst.memory.overLimit {
			return e.outOfMemory()
		}
		end.Text = e.crashText(end)
	case abi.Timeout, abi.Limit:
		end.Text += e.locate(inst, err)
		if inst.memory.overLimit {
			end.Text += ", after its memory limit was reached"
		}
	}
	return end
}

// observed returns the end as the host saw it. A guest cannot forge this end: err counts as a timeout or a stop only if
// the host's own state confirms that.
func (e *ending) observed(err error, stopCause abi.Cause) abi.End {
	if e.forced {
		return e.forcedEnd
	}
	program := e.c.run.m.program
	// An ExitError can only come from wazero's own check of the context, because the host replaces proc_exit.
	if _, exited := errors.AsType[*sys.ExitError](err); exited && program.code.Machine.ClosesOnDone {
		if stopCause != "" {
			return e.stopped(stopCause)
		}
		return abi.End{Cause: abi.Timeout, Text: e.c.run.watchdog.timeoutText()}
	}
	e.trap = program.describeTrap(err)
	return abi.End{Cause: abi.Trap, Text: e.trap.Text}
}

// crashText returns the text for a trap or an unexpected exit. The guest's own text comes first, because it says more than
// the kind of trap.
func (e *ending) crashText(end abi.End) string {
	r := &e.c.run
	text, crashed := e.guestText()
	explainsItself := crashed || r.output.errorText != "" || r.starting
	switch {
	case text != "" && explainsItself && e.trap.Unreachable: // languages end a crashed program with this instruction
		return e.explain(text + e.trap.Caller(text))
	case text != "":
		return e.explain(text) + " (" + end.Text + ")"
	case end.Cause == abi.Trap && r.m.program.dialect == Extism && !r.m.program.runsOnce() && check.IsProgram(&r.m.program.outline):
		return end.Text + "; the plug-in is built as a program, and its main function did not run: " +
			"if it must run first, build a library (-buildmode=c-shared)"
	}
	return end.Text
}

// outOfMemory returns the end of a run that has failed after the host refused to grow its memory.
func (e *ending) outOfMemory() abi.End {
	text, _ := e.guestText()
	return abi.End{Cause: abi.Memory, Text: joinText(e.c.run.m.cfg.memoryText(), text, ": ")}
}

// guestText returns the guest's own explanation of a failure. crashed is true if the text is a language runtime's crash
// message. The crash message of a Go program ends with the place in the author's code.
func (e *ending) guestText() (text string, crashed bool) {
	r := &e.c.run
	if r.output.errorText != "" {
		return r.output.errorText, false
	}
	text, place, crashed := r.log.Summary()
	return r.m.publishable([]byte(text), max(0, r.m.cfg.ErrorText-len(place))) + place, crashed
}

// explain adds to a guest's error text what only the host knows: why a call was refused, or that a variable is not set.
func (e *ending) explain(text string) string {
	r := &e.c.run
	return crash.Explain(text, r.refusals.latest.answer, r.refusals.latest.why) + r.attributes.environmentHint(text)
}

// isDefinedCode reports whether the ABI gives an exit code a meaning. Other codes may come from a crash.
func isDefinedCode(code abi.Code) bool {
	switch code {
	case abi.CodeSuccess, abi.CodeRetry, abi.CodeRetryAfter, abi.CodeDelay, abi.CodePermanent,
		abi.CodeReject, abi.CodePause:
		return true
	}
	return false
}

func joinText(a, b, between string) string {
	if a == "" || b == "" {
		return a + b
	}
	return a + between + b
}
