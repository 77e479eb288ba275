package engine

import (
	"errors"
	"fmt"
	"runtime/debug"
	"strings"
	"time"

	"github.com/tetratelabs/wazero/sys"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/engine/internal/check"
	"github.com/guesthand/guesthand/host/internal/capability"
	"github.com/guesthand/guesthand/host/internal/diagnose/health"
	"github.com/guesthand/guesthand/host/internal/durable/tape"
	"github.com/guesthand/guesthand/host/logkey"
)

// Run runs one message and returns how the run ended. It never panics. The deadline begins when the run has an
// instance. Run returns soon after the deadline at the latest, because the guest checks the clock every few thousand
// steps.
func (m *Module) Run(c *Call) (r Result) {
	if p := m.premises.Load(); p != nil {
		p.confirm(m, c.Seat)
		defer p.after(&r.End)
	}
	now := clock.now()
	c.prepare(m)
	inst, snap, open := m.enter()
	if !open {
		c.finish()
		return Result{End: abi.End{Cause: abi.Load, Text: errGone.Error()}, Started: now}
	}
	keep := false
	defer func() {
		if p := recover(); p != nil { // a bug in this package or in wazero
			m.engine.logger.Error("run panicked", logkey.Job, m.cfg.Job, "panic", p, "stack", string(debug.Stack()))
			keep = false
			r.End = abi.End{Cause: abi.Trap, Text: fmt.Sprintf("trap: host error: %v", p)}
			c.finish()
		}
		m.leave(inst, keep)
	}()
	if n := c.Tally.Interruptions + c.Tally.Stalls; n >= health.OftenCutOff && c.startsAgain() {
		defer m.troubles.StartsAgain(c.ID, n)()
	}
	c.run.tape = m.newTape(c)
	inst = m.topUp(inst)
	if inst == nil || inst.worker != nil {
		inst, r.End = m.obtain(c, inst, snap)
		if inst != nil {
			asked := now
			now = clock.now() // the deadline includes neither the wait for an instance nor its start
			if inst.runs == 0 {
				r.Starting = min(inst.startTook, now.Sub(asked))
			}
		}
	}
	if c.needsOwnStart(inst) {
		if inst, r.End = m.startInstead(c, inst); inst != nil {
			now = clock.now()
			r.Starting += inst.startTook
		}
	}
	if inst != nil {
		c.begin(now, m.cfg.Timeout)
		if inst.worker != nil {
			inst.worker.serve(c, &r.End)
		} else {
			m.call(c, inst, &r.End)
		}
		if c.seeMemory != nil {
			c.seeMemory(inst.guest)
		}
		r.Memory = inst.size()
		r.Starved = inst.memory.starved && r.End.Cause == abi.Interrupted
		if inst.files.disk != nil {
			inst.leaveDisk(&r.End)
		}
		if len(c.run.sessions) > 0 {
			c.endSessions(inst, &r.End)
			r.Starved = r.Starved || c.Seat != nil && r.End.Cause == abi.Interrupted && r.End.Text != stopText(abi.Interrupted)
		}
		if c.run.worst.Class != 0 {
			c.judgeRefusal(&r.End)
		}
		keep = inst.reusable(&r.End)
	}
	if m.cfg.Instances == Worker { // its database or its start has failed
		r.Starved = r.End.Cause == abi.Interrupted && r.End.Text != stopText(abi.Interrupted)
	}
	r.Output = c.run.output
	r.State, r.StateWritten = c.run.state, c.run.stateSet
	r.Sends = c.run.sends
	r.ToldToStop = c.run.toldToStop
	if t := c.run.tape; t != nil {
		r.End = t.Finish(tape.Ending{End: r.End, Output: r.Output, State: r.State, StateWritten: r.StateWritten, Sends: r.Sends,
			ToldToStop: r.ToldToStop})
		r.Difference, r.Asleep, r.Awaits = t.Difference, t.Asleep, t.Awaits
		r.Starved = r.Starved || t.NoJournal && r.End.Cause == abi.Interrupted
	}
	r.KeepState = c.run.strict && r.StateWritten && c.Journal == nil
	r.KeepSends = c.run.keepSends && !c.run.ended && c.guestReturned(&r.End) && !c.mayNotSucceed()
	if r.End.Cause != abi.Returned || r.End.Outcome.Kind != abi.Success {
		r.Log = c.run.log.Story(c.run.trapStack)
		m.scrubTexts(&r)
	}
	c.run.calls, c.run.kernel, c.run.function, c.run.caller = calls{}, nil, nil, nil // may be large, and the Call is used again
	r.Started = now.Add(-r.Starting)
	r.Duration = time.Since(r.Started)
	if inst != nil && inst.snapshot == nil {
		m.troubles.Starts.Ran(inst.startTook, r.Duration-r.Starting, keep && m.reuse)
	}
	return r
}

// startsAgain reports whether a live run has nothing of the work of earlier ones.
func (c *Call) startsAgain() bool { return c.Replay == nil && c.Journal == nil && len(c.State) == 0 }

// obtain is ready for a run that may have found a worker, which must first return from its background work.
func (m *Module) obtain(c *Call, inst *instance, s *snapshot) (_ *instance, end abi.End) {
	for {
		if inst == nil {
			inst, end = m.ready(c, s)
		}
		if inst == nil || inst.worker == nil || inst.worker.claim(m.cfg.Timeout, c.Done()) {
			return inst, end
		}
		inst.close()
		if cause := c.stopCause(); cause != "" {
			c.finish()
			return nil, abi.End{Cause: cause, Text: stopText(cause)}
		}
		inst = m.idleInstance()
	}
}

// ready returns an instance for a run that found no idle one. It waits until there is memory for a new one. While it
// waits, it may get an instance that another run no longer needs. If it returns no instance, the end says why.
func (m *Module) ready(c *Call, s *snapshot) (inst *instance, end abi.End) {
	reserved, inst := m.room(c)
	if inst != nil {
		return inst, abi.End{}
	}
	if reserved == 0 {
		cause := c.finish()
		return nil, abi.End{Cause: cause, Text: stopText(cause)}
	}
	defer func() {
		if inst != nil && inst.worker != nil {
			inst.worker.reserve()
		} else if inst != nil { // it takes the reservation over; an idle one has its own already
			m.engine.budget.Change(inst.memory.reserved, inst.memory.reserved+reserved)
			inst.memory.reserved += reserved
		}
		m.engine.budget.GiveBack(reserved) // also after a panic
	}()
	return m.create(c, s)
}

// create makes an instance from the snapshot if there is one, and starts an instance otherwise. Only a few instances
// of a module start at the same time, so here too the run may get an instance that became idle.
func (m *Module) create(c *Call, s *snapshot) (*instance, abi.End) {
	if s != nil {
		inst, err := m.fromSnapshot(c, s)
		if err == nil {
			return inst, abi.End{}
		}
		m.imageWarning.Do(func() {
			m.engine.logger.Warn("could not make an instance from the memory image, starting instances instead",
				logkey.Job, m.cfg.Job, logkey.Error, err)
		})
	}
	select {
	case m.starts <- struct{}{}:
		defer func() { <-m.starts }()
	case <-c.Done(): // the run was stopped; its deadline has not begun
	}
	if inst := m.idleInstance(); inst != nil {
		return inst, abi.End{}
	}
	return m.start(c)
}

// call runs the message on a started instance and sets how it ended. It reports whether the guest has returned.
func (m *Module) call(c *Call, inst *instance, end *abi.End) (returned bool) {
	c.run.starting = false
	c.run.errorText = ""
	c.run.environ = nil // that of the start may lack the secrets
	inst.memory.begin(m.engine)
	c.run.instance = inst
	if inst.worker == nil { // otherwise the Call has these, and open calls use them
		c.run.account, c.run.lastID = inst.memory, inst.lastID
	}
	c.run.kernel = inst.kernel
	c.run.files = &inst.files
	if inst.kernel != nil {
		inst.kernel.begin(inst.runs == 0, len(c.Payload))
	}
	var from *tape.Image
	if inst.snapshot != nil {
		if inst.runs == 0 || !m.reuse {
			inst.clockBehind = inst.snapshot.begin(inst.guest, c.run.tape)
		}
		c.run.clockBehind, from = inst.clockBehind, &inst.snapshot.taken
	}
	t := c.run.tape
	if t != nil {
		outsideGuest(func() { t.Enter(c.run.deadline, from) })
	}
	inst.stack[0] = 0
	inst.runs++
	var err error
	if cause := c.stopCause(); cause != "" {
		c.run.ended = true
		c.run.end = abi.End{Cause: cause, Text: stopText(cause)}
	} else if !c.run.ended {
		c.run.function = inst.entry
		err = inst.entry.CallWithStack(c.guestContext(), inst.stack[:])
		inst.lastID = c.run.lastID
		if err == nil && inst.leftBehind(c) {
			inst.spoil("a message has left a goroutine or a promise unfinished")
		}
		if len(c.run.open) > 0 && inst.worker == nil && c.succeeds(inst, err) {
			outsideGuest(c.finishWrites)
		}
		if t != nil && err == nil {
			outsideGuest(t.CatchUp)
		}
	}
	stopped := c.finish()
	c.run.instance = nil
	c.run.log.Flush()
	c.collect()
	switch {
	case err != nil || c.run.ended:
		*end = c.failed(inst, err, stopped)
	case m.dialect == Extism:
		*end = c.outcome(abi.DecodeExit(uint32(inst.stack[0])))
	case inst.stack[0] == 0 || m.dialect == Command: // the common case
		end.Cause = abi.Returned
		end.Outcome.Kind = abi.Success
	default:
		*end = c.outcome(abi.DecodeNative(int64(inst.stack[0])))
	}
	if inst.memory.refused && end.Outcome.Kind == abi.Success {
		c.refused(capability.Refusal{Class: capability.OverLimit, Why: m.memoryText()})
	}
	if inst.memory.starved && (end.Outcome.Kind != abi.Success || c.run.strict) &&
		end.Cause != abi.LeaseLost && end.Cause != abi.Cancelled {
		*end = abi.End{Cause: abi.Interrupted, Text: m.engine.budget.Text()}
	}
	return err == nil && !c.run.ended
}

// succeeds reports whether a guest whose entry has ended with err reports a success.
func (c *Call) succeeds(inst *instance, err error) bool {
	if c.run.ended {
		return c.run.end.Outcome.Kind == abi.Success
	}
	return err == nil && inst.stack[0] == 0
}

// outcome is the end of a run that returned a code. Its text includes the guest's.
func (c *Call) outcome(o abi.Outcome) abi.End {
	if o.Kind == abi.Success && c.run.m.dialect == Extism && c.run.errorText != "" {
		// In Extism a call that sets an error has failed, whatever it returns.
		o = abi.Outcome{Kind: abi.Retry, Code: abi.CodeRetry}
	}
	end := abi.End{Cause: abi.Returned, Outcome: o}
	if o.Kind == abi.Success {
		return end
	}
	text, crashed := c.guestText()
	if crashed && c.run.m.dialect == Command { // the exit code of a crash says nothing
		o.Text = ""
	}
	end.Text = c.explained(joinText(o.Text, text, ": "))
	return end
}

// failed is the end of a run whose entry did not return.
func (c *Call) failed(inst *instance, err error, stopped abi.Cause) abi.End {
	end := c.ending(inst, err, stopped)
	switch end.Cause {
	case abi.Returned: // a command exited
		// If memory was refused, an unknown code means a crash: language runtimes then exit with a small number
		// of their own.
		if known(end.Outcome.Code) || !inst.memory.refused {
			return c.outcome(end.Outcome)
		}
		return c.outOfMemory()
	case abi.Trap, abi.Exit, abi.Load:
		if inst.memory.refused {
			return c.outOfMemory()
		}
		// The guest's own text says more than the kind of trap.
		if text, crashed := c.guestText(); text != "" {
			if (crashed || c.run.errorText != "" || c.run.starting) && strings.HasPrefix(end.Text, "trap: unreachable") {
				return withText(end, c.explained(text)) // how languages end a program that crashed
			}
			return withText(end, c.explained(text)+" ("+end.Text+")")
		}
		if m := c.run.m; end.Cause == abi.Trap && m.dialect == Extism && m.entry != check.StartExport && check.IsProgram(&m.outline) {
			end.Text += "; the plug-in is built as a program, and its main function did not run: " +
				"if it must run first, build a library (-buildmode=c-shared)"
		}
	case abi.Timeout, abi.Limit:
		if inst.memory.refused {
			end.Text += ", after its memory limit was reached"
		}
	}
	return end
}

// outOfMemory is the end of a run that failed after memory was refused.
func (c *Call) outOfMemory() abi.End {
	text, _ := c.guestText()
	return abi.End{Cause: abi.Memory, Text: joinText(c.run.m.memoryText(), text, ": ")}
}

func withText(e abi.End, text string) abi.End {
	e.Text = text
	return e
}

// known reports whether an exit code has a meaning of its own. Other codes may come from a crash.
func known(code abi.Code) bool {
	switch code {
	case abi.CodeSuccess, abi.CodeRetry, abi.CodeRetryAfter, abi.CodeDelay, abi.CodePermanent,
		abi.CodeReject, abi.CodePause:
		return true
	}
	return false
}

// ending is how the host saw the run end. A guest cannot forge it: err counts as a timeout or a stop only if
// the host's own state confirms that.
func (c *Call) ending(inst *instance, err error, stopped abi.Cause) abi.End {
	if c.run.ended {
		return c.run.end
	}
	var exit *sys.ExitError
	// Only the runtime returns this error, because the host replaces proc_exit.
	if c.run.m.code.Machine.ClosesOnDone && errors.As(err, &exit) {
		if stopped != "" {
			return abi.End{Cause: stopped, Text: stopText(stopped)}
		}
		return abi.End{Cause: abi.Timeout, Text: c.timeoutText()}
	}
	text, stack := c.run.m.trapText(err)
	c.run.trapStack = stack
	return abi.End{Cause: abi.Trap, Text: text}
}

// guestText is the guest's own explanation of a failure. If it is the crash message of a Go program, it ends with the
// place in the author's code. crashed reports that it is a language's crash message.
func (c *Call) guestText() (text string, crashed bool) {
	if c.run.errorText != "" {
		return c.run.errorText, false
	}
	text, place, crashed := c.run.log.Summary()
	return c.shown([]byte(text), max(0, c.run.m.cfg.ErrorText-len(place))) + place, crashed
}

func (m *Module) memoryText() string {
	return "memory limit of " + sizeText(m.cfg.Memory) + " reached (memory)"
}

func joinText(a, b, between string) string {
	if a == "" || b == "" {
		return a + b
	}
	return a + between + b
}
