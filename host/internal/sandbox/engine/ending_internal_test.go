package engine

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/budget"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/guestlog"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/image"
	"github.com/guesthand/guesthand/host/internal/sandbox/tape"
)

func TestHowAMessageEnds(t *testing.T) {
	const memory = "memory limit of 64 MiB reached (memory)"
	r := beginRun(t, Config{}, Input{})
	full := r.run.m.engine.budget.Text()
	exit := func(code uint32) *abi.End { return &abi.End{Cause: abi.Returned, Outcome: abi.DecodeExit(code)} }
	for _, tc := range []struct {
		name                                  string
		dialect                               Dialect
		code                                  uint64
		trap, errorText, stderr               string
		forced                                *abi.End
		overLimit, hostFull, strict, starting bool
		cause                                 abi.Cause
		text                                  string
	}{
		{name: "success", errorText: "unused", cause: abi.Returned},
		{name: "retry", code: 1, errorText: "boom", cause: abi.Returned, text: "boom"},
		{name: "unknown code", code: 99, stderr: "panic: a\n", cause: abi.Returned, text: "unknown outcome code 99: panic: a"},
		{name: "command", dialect: Command, code: 1, cause: abi.Returned},
		{name: "crashed command", dialect: Command, forced: exit(99), stderr: "panic: a\n", cause: abi.Returned, text: "panic: a"},
		{name: "failed command", dialect: Command, forced: exit(99), stderr: "a\n", cause: abi.Returned, text: "unknown outcome code 99: a"},
		{name: "error of a command", dialect: Command, forced: exit(99), errorText: "a", cause: abi.Returned, text: "unknown outcome code 99: a"},
		{name: "error of a plug-in", dialect: Extism, errorText: "boom", cause: abi.Returned, text: "boom"},
		{name: "unknown code without memory", forced: exit(99), overLimit: true, stderr: "a\n", cause: abi.Memory, text: memory + ": a"},
		{name: "retry without memory", forced: exit(1), overLimit: true, cause: abi.Returned},
		{name: "trap without memory", trap: "unreachable", overLimit: true, cause: abi.Memory, text: memory},
		{name: "timeout without memory", forced: &abi.End{Cause: abi.Timeout, Text: "late"}, overLimit: true,
			cause: abi.Timeout, text: "late, after its memory limit was reached"},
		{name: "trap", trap: "unreachable", cause: abi.Trap, text: "trap: unreachable"},
		{name: "trap of a plug-in", dialect: Extism, trap: "unreachable", cause: abi.Trap, text: "trap: unreachable"},
		{name: "trap after output", trap: "unreachable", stderr: "a\n", cause: abi.Trap, text: "a (trap: unreachable)"},
		{name: "trap after a panic", trap: "unreachable", stderr: "panic: a\n", cause: abi.Trap, text: "panic: a"},
		{name: "trap after an error", trap: "unreachable", errorText: "a", cause: abi.Trap, text: "a"},
		{name: "trap in a start", trap: "unreachable", stderr: "a\n", starting: true, cause: abi.Trap, text: "a"},
		{name: "other trap", trap: "overflow", errorText: "a", cause: abi.Trap, text: "a (trap: overflow)"},
		{name: "success on a full host", hostFull: true, cause: abi.Returned},
		{name: "strict success on a full host", hostFull: true, strict: true, cause: abi.Interrupted, text: full},
		{name: "retry on a full host", code: 1, hostFull: true, cause: abi.Interrupted, text: full},
		{name: "lost lease on a full host", forced: &abi.End{Cause: abi.LeaseLost}, hostFull: true, cause: abi.LeaseLost},
		{name: "cancelled on a full host", forced: &abi.End{Cause: abi.Cancelled}, hostFull: true, cause: abi.Cancelled},
	} {
		e := &r.run.ending
		e.endState = endState{}
		r.run.log = guestlog.Log{}
		r.beginLog()
		r.run.log.Stderr([]byte(tc.stderr))
		r.run.m.program.dialect = tc.dialect
		r.run.output.errorText = tc.errorText
		r.run.refusals.strict = tc.strict
		r.run.starting = tc.starting
		r.inst.stack[0] = tc.code
		r.inst.memory.overLimit = tc.overLimit
		r.inst.memory.hostFull = tc.hostFull
		var err error
		if tc.trap != "" {
			err = errors.New("wasm error: " + tc.trap)
		}
		if tc.forced != nil {
			e.force(*tc.forced)
		}
		var end abi.End
		e.ofMessage(r.inst, err, "", &end)
		checktest.Same(t, "the end of "+tc.name, fmt.Sprintf("%s %q", end.Cause, end.Text), fmt.Sprintf("%s %q", tc.cause, tc.text))
		checktest.Same(t, "starved() after "+tc.name, e.starved(&end), tc.cause == abi.Interrupted)
	}
	checktest.Same(t, "the refusal after failures without memory", r.run.refusals.worst, capability.Refusal{})
}

func TestFirstForcedEndStands(t *testing.T) {
	inst := new(instance)
	var e ending
	checktest.Same(t, "reportsSuccess() after code 0", e.reportsSuccess(inst, nil), true)
	checktest.Same(t, "reportsSuccess() after a trap", e.reportsSuccess(inst, errEnded), false)
	inst.stack[0] = 1
	checktest.Same(t, "reportsSuccess() after code 1", e.reportsSuccess(inst, nil), false)
	e.force(abi.End{Cause: abi.Returned, Outcome: abi.DecodeExit(0)})
	e.force(abi.End{Cause: abi.Trap})
	e.forceStop(abi.Interrupted)
	checktest.Same(t, "reportsSuccess() after exit 0", e.reportsSuccess(inst, errEnded), true)
	checktest.Same(t, "the interruption after a late stop", e.interruption, byCapability)
	e = ending{}
	e.forceStop(abi.Interrupted)
	checktest.Same(t, "the interruption after a stop", e.interruption, byStop)
	checktest.Same(t, "reportsSuccess() after a stop", e.reportsSuccess(inst, nil), false)

	defer func() { checktest.Same(t, "the panic that catchAbort passes on", recover(), any("a bug")) }()
	catchAbort(func() { panic("a bug") })
}

func TestResultIsCompleted(t *testing.T) {
	r := beginRun(t, Config{Secrets: map[string]string{"S": "marker-secret"}}, Input{})
	r.run.log.Write(slog.LevelInfo, []byte("a line"))
	r.run.output = output{result: []byte("out"), state: []byte("state"), stateSet: true, sends: make([]Send, 2), toldToStop: true, keepSends: true}
	r.run.kernel = new(kernel)
	r.run.function = r.inst.entry
	r.run.calls.lastID = 9
	got := Result{End: abi.End{Cause: abi.Returned, Outcome: abi.DecodeExit(0)}, Started: time.Now().Add(-time.Hour)}
	completeResult(r.Call, &got)
	checktest.Same(t, "output, state, sends and log", fmt.Sprintf("%s %s %d %q", got.Output, got.State, len(got.Sends), got.Log), `out state 2 ""`)
	checktest.Same(t, "StateWritten, ToldToStop, KeepState and KeepSends",
		fmt.Sprint(got.StateWritten, got.ToldToStop, got.KeepState, got.KeepSends), "true true false true")
	checktest.Same(t, "whether Duration counts from Started", got.Duration >= time.Hour, true)
	checktest.Same(t, "whether the Call keeps its objects", r.run.kernel != nil || r.run.function != nil || r.run.calls.lastID != 0, false)

	r.run.ending.forced = true
	r.run.refusals.strict = true
	r.Journal = new(stepsJournal)
	got = Result{End: abi.End{Cause: abi.Returned, Text: "marker-secret", Outcome: abi.Outcome{Kind: abi.Retry, Text: "marker-secret"}}}
	completeResult(r.Call, &got)
	checktest.Same(t, "the texts of a failure", got.End.Text+got.End.Outcome.Text+got.Log, "[secret.S][secret.S]INFO a line")
	checktest.Same(t, "KeepState with a journal, or KeepSends after a forced end", got.KeepState || got.KeepSends, false)
}

func TestRunFinishesItsCall(t *testing.T) {
	m := beginRun(t, Config{}, Input{}).run.m
	c := new(Call)
	got := m.Run(c)
	checktest.Same(t, "the end", got.End, abi.End{Cause: abi.Returned, Outcome: abi.DecodeExit(0)})
	checktest.Same(t, "Memory", got.Memory, 2*pageSize)
	checktest.Same(t, "the deadline", c.stop.Deadline().Sub(got.Started), got.Starting+30*time.Second)

	code := m.program.code
	m.program.code = nil // makes the start of an instance panic
	m.engine.closeIdle()
	c = new(Call)
	got = m.Run(c)
	m.program.code = code
	c.Stop(abi.Cancelled)
	checktest.Same(t, "the end after a panic, and a later Stop", fmt.Sprintf("%s %q", got.End.Cause, c.stop.Cause()), `trap ""`)

	m.pool.enter() // keeps the code for the test's own instance
	t.Cleanup(func() { m.pool.leave(nil, false) })
	m.Close()
	c = new(Call)
	checktest.Same(t, "the end after Close", m.Run(c).End, abi.End{Cause: abi.Load, Text: "the handler was unloaded"})
	c.Stop(abi.Cancelled)
	checktest.Same(t, "the cause of a later Stop", c.stop.Cause(), "")
}

func TestResetForgetsThePreviousRun(t *testing.T) {
	r := beginRun(t, Config{}, Input{ID: "old"})
	c := &Call{Input: r.Input}
	c.prepare(r.run.m)
	c.run.output.stateSet = true
	c.Stop(abi.Cancelled)
	c.Reset(Input{ID: "new"})
	checktest.Same(t, "id, cause and stateSet", fmt.Sprintf("%s %q %t", c.ID, c.stop.Cause(), c.run.output.stateSet), `new "" false`)

	c.Logger = slog.New(slog.DiscardHandler)
	line := []byte("a line")
	allocations := testing.AllocsPerRun(1000, func() {
		c.Reset(c.Input)
		c.prepare(r.run.m)
		c.run.log.Stdout(line)
	})
	checktest.Same(t, "the allocations for output after Reset", allocations, 0)
}

func TestVerdictOnRefusals(t *testing.T) {
	const incomplete = "the handler went on after a refusal, so its work is not complete: why"
	r := beginRun(t, Config{}, Input{})
	durable := tape.New((*tapeRun)(r.Call), &tape.Record{}, tape.Options{Replay: &tape.Record{}, Durable: true})
	for _, tc := range []struct {
		class           capability.Class
		strict, durable bool
		outcome         abi.Kind
		text, want      string
	}{
		{0, true, false, abi.Success, "", "success: "},
		{capability.NoAddress, true, false, abi.Success, "", "success: "},
		{capability.OverLimit, false, false, abi.Retry, "a", "retry: a"},
		{capability.NoGrant, true, false, abi.Success, "", "permanent: " + incomplete},
		{capability.NoGrant, true, false, abi.Retry, "a", "retry: a (why)"},
		{capability.OverLimit, true, false, abi.Retry, "that is why", "permanent: that is why"},
		{capability.OverLimit, true, true, abi.Retry, "", "retry: (why)"},
		{capability.Fatal, false, true, abi.Retry, "", "permanent: (why)"},
		{capability.Fatal, false, false, abi.Reject, "", "reject: (why)"},
	} {
		r.run.recording.tape = nil
		if tc.durable {
			r.run.recording.tape = durable
		}
		r.run.refusals.refusalState = refusalState{strict: tc.strict, worst: capability.Refusal{Class: tc.class, Why: "why"}}
		end := abi.End{Cause: abi.Returned, Outcome: abi.Outcome{Kind: tc.outcome}, Text: tc.text}
		r.run.refusals.judge(&end)
		checktest.Same(t, fmt.Sprintf("the verdict on %+v", tc), end.Word()+": "+end.Text, tc.want)
	}
	end := abi.End{Cause: abi.Trap}
	r.run.refusals.judge(&end)
	checktest.Same(t, "the verdict on a trap", end, abi.End{Cause: abi.Trap})

	rs := &r.run.refusals
	warnings := func() int { return strings.Count(r.log.String(), "a part of its work was refused") }
	checktest.Same(t, "the warnings", warnings(), 1)
	rs.worstLogged = true
	r.Replay = &Record{}
	rs.reportCaught()
	checktest.Same(t, "the warnings after a refusal that the log already has", warnings(), 1)
	all := r.run.m.report.troubles.List()
	checktest.Same(t, "the troubles", fmt.Sprint(len(all), all[0].Count, all[0].What), "1 1runs succeed although an address was refused")
}

func TestWhoseRefusalItIs(t *testing.T) {
	r := beginRun(t, Config{}, Input{})
	rs := &r.run.refusals
	noGrant := capability.Refusal{Class: capability.NoGrant, Why: "first"}
	r.run.starting = true
	rs.note(noGrant)
	r.run.starting = false
	checktest.Same(t, "the refusal of a start", rs.worst, capability.Refusal{})
	rs.worstLogged = true
	rs.note(noGrant)
	rs.note(capability.Refusal{Class: capability.NoGrant, Why: "second"})
	checktest.Same(t, "the state after two refusals", rs.refusalState, refusalState{worst: noGrant})

	earlier := rs.takeAuthor()
	rs.beginPhase()
	rs.noteFor(earlier, capability.Refusal{})
	rs.noteFor(earlier, noGrant)
	rs.next.background = true
	r.host(callStart, "run_refused", "fatal", "background", 0)
	checktest.Same(t, "the next author", rs.next, author{phase: 1})
	rs.next.background = true
	r.host(callStart, "run_progress", "", "background", 0)
	checktest.Same(t, "Progress() after a report of background work", r.Progress(), nil)
	r.run.scope = betweenMessages{r.run.scope}
	rs.note(noGrant)
	checktest.Same(t, "payload_size between messages", r.host(payloadSize, 0), abi.ErrNotGranted)
	checktest.Same(t, "remaining() between messages is at most the timeout", r.run.watchdog.remaining() <= 30*time.Second, true)
	r.run.scope = (*messageScope)(r.Call)
	checktest.Same(t, "the message's state", rs.refusalState, refusalState{})
	checktest.Same(t, "the warnings", strings.Count(r.log.String(), "background work was refused"), 1)
	checktest.Same(t, "the refusals of background work", r.run.m.report.troubles.List()[0].Count, 3)

	x := &exchange{author: earlier}
	x.Kind = newTimedSession().k
	x.Op = &capability.Op{Piecewise: true}
	x.Err = errTimedSession
	rs.noteFailedCall(x, true)
	checktest.Same(t, "the refusal of an earlier read of a connection", rs.worst.Class, capability.OverLimit)
}

// betweenMessages is the scope of a guest that has no message.
type betweenMessages struct{ scope }

func (betweenMessages) message() *Call { return nil }

// throttleCounter counts the calls of throttle.
type throttleCounter struct {
	scope
	calls int
}

func (s *throttleCounter) throttle() { s.calls++ }

func TestWatchdogKeepsTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := beginRun(t, Config{}, Input{})
		counter := &throttleCounter{scope: r.run.scope}
		r.run.scope = counter
		w := &r.run.watchdog
		ages := func() string { return fmt.Sprint(time.Since(w.memoryChecked), counter.calls) }
		const what = "the age of the memory check, and the throttles, "
		checktest.Same(t, what+"at first", ages(), "0s 0")
		time.Sleep(timeSlice / 2)
		w.yield()
		checktest.Same(t, what+"after an early yield", ages(), "500µs 1")
		time.Sleep(timeSlice / 2)
		w.yield()
		checktest.Same(t, what+"after a late yield", ages(), "0s 2")
		time.Sleep(timeSlice)
		w.charge(costlyBytes)
		w.check()
		checktest.Same(t, what+"after a check", ages(), "0s 3")
		(*capabilityRun)(r.Call).Resume()
		checktest.Same(t, what+"after a wait", ages(), "0s 4")

		r.SetDrainEnd(time.Now().Add(time.Hour))
		checktest.Same(t, "remaining() before a late stop", fmt.Sprint(w.remaining(), r.run.output.toldToStop), "59.998s false")
		r.SetDrainEnd(time.Now().Add(time.Second))
		r.Journal = new(stepsJournal)
		checktest.Same(t, "remaining() of a durable run", fmt.Sprint(w.remaining(), r.run.output.toldToStop), "59.998s false")
		r.Journal = nil
		checktest.Same(t, "remaining() before an early stop", fmt.Sprint(w.remaining(), r.run.output.toldToStop), "1s true")
		time.Sleep(w.timeLeft())
		r.wantAbort(abi.Timeout, "deadline of 30s exceeded", w.check)
	})
}

// overwrittenImage is an overlay of which the guest has written a GiB.
type overwrittenImage struct{ image.Space }

func (overwrittenImage) Measure() uint64 { return 1 << 30 }

func TestWatchdogEndsARunThatOutgrowsTheHost(t *testing.T) {
	r := beginRun(t, Config{}, Input{})
	w := &r.run.watchdog
	e := r.run.m.engine
	r.fillHost()
	original := e.budget
	defer func() {
		e.budget = original
		r.inst.overlay = nil
	}()
	quiet := slog.New(slog.DiscardHandler)
	check := func() {
		w.memoryChecked = time.Time{}
		w.check()
	}
	r.inst.overlay = overwrittenImage{}
	e.budget = budget.New(1<<50, quiet)
	r.wantAbort("", "", check)
	e.budget = budget.New(1, quiet)
	e.budget.AddImage(2, "")
	r.wantAbort(abi.Interrupted, "the host has reached", check)
}

func TestQuickClockRenewsItsBase(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var q quickClock
		began := q.now()
		time.Sleep(time.Second - 1)
		checktest.Same(t, "the time since the first reading", q.now().Sub(began), time.Second-1)
		checktest.Same(t, "the base within a second", q.base.Load().Sub(began), 0)
		time.Sleep(time.Nanosecond)
		q.now()
		checktest.Same(t, "the base after a second", q.base.Load().Sub(began), time.Second)
	})
}

func TestWhatTheHostAddsToAnEnd(t *testing.T) {
	r := beginRun(t, Config{}, Input{})
	e := &r.run.ending
	r.inst.memory.overLimit = true
	e.ofMessage(r.inst, nil, "", new(abi.End))
	checktest.Same(t, "the refusal of a success without memory", r.run.refusals.worst.Class, capability.OverLimit)
	r.run.refusals.explain(tooLarge, "why")
	r.run.attributes.unset = []string{"KEY"}
	checktest.Same(t, "explain()", e.explain("KEY too large"), "KEY too large (why) (KEY is in neither config nor secrets of this handler)")
	checktest.Same(t, "the cause of an ExitError in metered code", e.observed(errEnded, abi.Cancelled).Cause, abi.Trap)
	checktest.Same(t, "the trap that the run keeps", e.trap.Text != "", true)
}
