package engine

import (
	"fmt"
	"runtime/debug"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/profile"
	"github.com/guesthand/guesthand/host/internal/store/health"
)

// Run runs one message and returns how the run ended. It never panics. The deadline begins when the run has an
// instance. Run returns soon after the deadline at the latest, because the guest checks the clock every few thousand
// steps.
func (m *Module) Run(c *Call) (r Result) {
	m.images.confirmPreconditions(c.Seat)
	defer m.images.afterRun(&r.End)

	r.Started = clock.now()
	c.prepare(m)
	if threads := m.engine.budget; threads.LimitsRuns() {
		defer threads.AwaitThread(c.Done())()
		r.Started = clock.now()
	}
	inst, open := m.enter(c)
	if !open {
		c.finish()
		r.End = abi.End{Cause: abi.Load, Text: errUnloaded.Error()}
		return r
	}
	began := r.Started
	if m.kind.Background { // the run may have waited in the line
		began = clock.now()
	}
	m.engine.scheduler.NoteRun(m.turnsAs, began)
	c.run.processor.begin(m, began)
	keep := false
	var probe *profile.Probe
	defer func() {
		if bug := recover(); bug != nil { // in this package or in wazero
			m.engine.logger.Error("run panicked", logkey.Job, m.cfg.Job, "panic", bug, "stack", string(debug.Stack()))
			keep = false
			r.End = abi.End{Cause: abi.Trap, Text: fmt.Sprintf("trap: host error: %v", bug)}
			c.finish()
		}
		keep = inst != nil && inst.lifecycle.Recycle(keep)
		r.CPU = c.run.processor.end(r.End.Cause == abi.Returned)
		if probe != nil {
			inst.probe = nil
			m.firstUse.add(probe, &r)
		}
		m.pool.leaveRecycled(inst, keep)
		if m.kind.Background {
			m.line.leave()
		}
	}()
	if cutOffs := c.Tally.Interruptions + c.Tally.Stalls; cutOffs >= health.OftenCutOff && startsFromScratch(c) {
		defer m.report.troubles.StartsAgain(c.ID, cutOffs)()
	}

	c.run.recording.begin()
	c.run.needsNew = c.Tally.Interruptions > 0 && m.supply.excused.take(c.ID)
	inst = m.memory.topUp(inst)
	inst = m.supply.acquire(c, inst, &r)
	if c.run.recording.needsOwnStart(inst) {
		inst = m.supply.replaceWithStarted(c, inst, &r)
	}
	if inst != nil {
		if probe = m.firstUse.watch(inst); probe != nil {
			inst.probe = probe
		}
		keep = runMessage(c, inst, &r)
	}
	completeResult(c, &r)
	if inst != nil && inst.snapshot == nil {
		m.report.troubles.Starts.Ran(inst.startTook, r.Duration-r.Starting, keep && m.kind.SharesMemory)
	}
	return r
}

// enter is pool.enter for a run. A run for a worker instance first waits for its turn in the line.
func (m *Module) enter(c *Call) (inst *instance, open bool) {
	if !m.kind.Background {
		return m.pool.enter()
	}
	if !m.pool.book() {
		return nil, false
	}
	m.line.await(c)
	return m.pool.claim(), true
}

// startsFromScratch reports whether a live run has none of the work that earlier runs of its message have done.
func startsFromScratch(c *Call) bool { return !c.run.recording.repeats() && len(c.State) == 0 }

// runMessage runs a message on an instance, and sets r.End and r.Memory. It reports whether the instance may serve another
// message.
func runMessage(c *Call, inst *instance, r *Result) (keep bool) {
	c.run.started = r.Started // the wait for an instance may have moved it
	if lines := c.run.log.Lines(); lines != nil {
		(*logSource)(c).Publish(lines)
	}
	c.run.watchdog.beginMessage(r.Started, r.Starting)
	end := &c.run.end
	*end = abi.End{}
	shared := inst.m.kind.SharesMemory
	if shared {
		inst.noteHoldings(c)
	}
	inst.lifecycle.Serve(c, end)
	if shared {
		inst.judgeHoldings(c, end)
	}
	if c.seeMemory != nil {
		c.seeMemory(inst.guest)
	}
	r.Memory = inst.size()
	inst.leaveDisk(end)
	c.run.calls.endSessions(inst, end)
	c.run.refusals.judge(end)
	keep = inst.mayServeAgain(end)
	r.End = *end
	return keep
}

// completeResult fills in the rest of a Result whose End is set. The run's recording may still change that End.
func completeResult(c *Call, r *Result) {
	run := &c.run
	r.Output = run.output.result
	r.State = run.output.state
	r.StateWritten = run.output.stateSet
	r.Sends = run.output.sends
	r.Wrote = run.calls.wrote
	r.ToldToStop = run.output.toldToStop
	run.recording.finish(r)
	r.Starved = run.ending.starved(&r.End)
	r.KeepState = run.refusals.strict && r.StateWritten && !run.recording.hasJournal()
	r.KeepSends = run.output.keepSends && !run.ending.forced && run.recording.isGuestsOutcome(&r.End) && !run.refusals.forbidSuccess()
	completeLog(c, r, r.End.Cause == abi.Returned && r.End.Outcome.Kind == abi.Success)
	// The caller keeps the Call for other messages, and the Call must not keep large objects alive until then.
	run.calls = calls{c: c}
	run.kernel = nil
	run.function = nil
	r.Duration = time.Since(r.Started)
}
