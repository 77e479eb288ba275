package engine

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/dns"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/tcp"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/web"
	"github.com/guesthand/guesthand/host/internal/sandbox/tape"
)

// timedSession answers a call with its target, after the call's TTL. It holds the call's body meanwhile, and fails if the
// target is "fail".
type timedSession struct {
	fakeSession
	k         *capability.Kind
	waits     int
	committed string
}

var errTimedSession = fmt.Errorf("%w: raise the limit", capability.ErrTooLarge)

func newTimedSession() *timedSession {
	s := new(timedSession)
	s.k = &capability.Kind{Name: "timed", Begin: func(*capability.Kind, capability.Run, any) capability.Session { return s }}
	return s
}

func (s *timedSession) Waits()                                    { s.waits++ }
func (s *timedSession) Spoiled() string                           { return "spoiled" }
func (s *timedSession) MidStep() bool                             { return false }
func (s *timedSession) CommitStep(_ context.Context, name string) { s.committed = name }

func (s *timedSession) Do(ctx context.Context, x *capability.Exchange) (Answer, error) {
	if len(x.Body) > 0 && !x.Reserve(len(x.Body)) {
		return Answer{}, capability.ErrNoMemory
	}
	if x.Copied != nil {
		x.Copied()
	}
	if x.TTL > 0 {
		select {
		case <-time.After(x.TTL):
		case <-ctx.Done():
			return Answer{}, ctx.Err()
		}
	}
	if x.Target == "fail" {
		return Answer{}, errTimedSession
	}
	return Answer{Body: []byte(x.Target)}, nil
}

var (
	opQuickRead = &capability.Op{Name: "quick", Effect: capability.Reads}
	opSlowRead  = &capability.Op{Name: "slow", Effect: capability.Reads, Concurrent: true}
	opDeferred  = &capability.Op{Name: "deferred", Effect: capability.Deferred}
	opRelay     = &capability.Op{Name: "relay", Effect: capability.Relays}
)

func (s *timedSession) call(r *openRun, op *capability.Op, call OutsideCall) *capability.Exchange {
	call.Name = op.Name
	return (*capabilityRun)(r.Call).Do(s.k, op, call)
}

func (s *timedSession) begin(r *openRun, op *capability.Op, call OutsideCall) *exchange {
	r.t.Helper()
	call.Name = op.Name
	id, err := (*capabilityRun)(r.Call).Start(s.k, op, call)
	if err != nil {
		r.t.Fatalf("Start(%s) = %v, want nil", op.Name, err)
	}
	return r.run.calls.find(id)
}

// withTimedSession runs a test on a fake clock.
func withTimedSession(t *testing.T, in Input, test func(t *testing.T, r *openRun, s *timedSession)) {
	synctest.Test(t, func(t *testing.T) { test(t, beginRun(t, Config{}, in), newTimedSession()) })
}

// calledNames is an Observer.
type calledNames []string

func (o *calledNames) Called(capability string, call *OutsideCall, _ time.Time, err error) {
	*o = append(*o, fmt.Sprint(capability, " ", call.Name, " ", err))
}

func TestStepsOfACall(t *testing.T) {
	var observed calledNames
	withTimedSession(t, Input{Observer: &observed}, func(t *testing.T, r *openRun, s *timedSession) {
		cs := &r.run.calls
		r.run.output.toldToStop = true
		received := &capability.Op{Name: "quick", Effect: capability.Reads, Received: func(a *Answer) { a.Status = 7 }}
		x := s.call(r, received, OutsideCall{Target: "a", TTL: time.Second})
		checktest.Same(t, "id, time, body and status of a quick call", fmt.Sprintf("%d %s %s %d", x.ID, x.Took, x.Answer.Body, x.Answer.Status), "0 1s a 7")
		checktest.Same(t, "the announced waits", s.waits, 0)
		checktest.Same(t, "toldToStop after a quick call", r.run.output.toldToStop, true)
		checktest.Same(t, "whether lastAnswer is set", cs.lastAnswer.IsZero(), false)

		checktest.Same(t, "the id of a slow call", s.call(r, opSlowRead, OutsideCall{}).ID, 3)
		checktest.Same(t, "the announced waits", s.waits, 1)
		checktest.Same(t, "toldToStop after a slow call", r.run.output.toldToStop, false)
		r.run.output.toldToStop = true
		checktest.Same(t, "the body for a deferred call", string(s.call(r, opDeferred, OutsideCall{Target: "d"}).Answer.Body), "d")
		checktest.Same(t, "toldToStop after a deferred call", r.run.output.toldToStop, false)

		checktest.Same(t, "the answer of a failed call", s.call(r, opQuickRead, OutsideCall{Target: "fail"}).Answer, nil)
		checktest.Same(t, "the explanation", r.run.refusals.latest, explanation{tooLarge, "raise the limit"})
		open := s.begin(r, opQuickRead, OutsideCall{})
		checktest.Same(t, "id, Done and accepted of a quick open call", fmt.Sprint(open.ID, open.Done, open.accepted), "4 true true")
		run := (*capabilityRun)(r.Call)
		checktest.Same(t, "Wait() of another capability", run.Wait(web.Kind, 4, nil), nil)
		checktest.Same(t, "Wait()", run.Wait(s.k, 4, nil), &open.Exchange.Exchange)
		checktest.Same(t, "the second Wait()", run.Wait(s.k, 4, nil), nil)
		s.admit = capability.ErrMalformed
		s.call(r, opQuickRead, OutsideCall{})
		checktest.Same(t, "the answers", fmt.Sprint(s.answered), "[<nil> <nil> <nil> too large: raise the limit <nil> malformed]")
		checktest.Same(t, "the observed calls", strings.Join(observed, ", "),
			"timed quick <nil>, timed slow <nil>, timed quick too large: raise the limit, timed quick <nil>")
		checktest.Same(t, "the number of sessions", len(cs.sessions), 1)
	})
}

func TestResultSaysWhetherTheRunWrote(t *testing.T) {
	for op, wrote := range map[*capability.Op]bool{opQuickRead: false, {Name: "write", Effect: capability.Writes}: true} {
		r := beginRun(t, Config{}, Input{})
		got := resultAfter(r, func() { newTimedSession().call(r, op, OutsideCall{}) })
		checktest.Same(t, "Wrote after the call "+op.Name, got.Wrote, wrote)
	}
}

func TestCallsDuringAStart(t *testing.T) {
	r := beginRun(t, Config{}, Input{})
	s := newTimedSession()
	r.run.starting = true
	checktest.Same(t, "Starting()", (*capabilityRun)(r.Call).Starting(), true)
	checktest.Same(t, "the error of a relay", s.call(r, opRelay, OutsideCall{}).Err, nil)
	checktest.Same(t, "the error of a read", fmt.Sprint(s.call(r, opQuickRead, OutsideCall{}).Err), "not granted while an instance starts")
	checktest.Same(t, "the explanation", r.run.refusals.latest,
		explanation{"not granted", `only with instances = "worker" can a module do that while it starts`})
	r.host(callStart, "run_strict", "", "", 0)
	r.host(callStart, "run_keep_sends", "", "", 0)
	checktest.Same(t, "strict or keepSends", r.run.refusals.strict || r.run.output.keepSends, false)
}

func TestCallsThatTheRunsEndCutsOff(t *testing.T) {
	for name, step := range map[string]func(*openRun, *timedSession){
		"Do": func(r *openRun, s *timedSession) { s.call(r, opSlowRead, OutsideCall{TTL: time.Hour}) },
		"Wait": func(r *openRun, s *timedSession) {
			(*capabilityRun)(r.Call).Wait(s.k, s.begin(r, opSlowRead, OutsideCall{TTL: time.Hour}).ID, nil)
		},
		"awaitWrites": func(r *openRun, s *timedSession) {
			s.begin(r, slowWrite, OutsideCall{TTL: time.Hour})
			r.run.ending.force(abi.End{Cause: abi.Returned})
			r.run.calls.awaitWrites()
		},
		"poll": func(r *openRun, _ *timedSession) { r.run.calls.poll(&tape.Poll{After: time.Hour}) },
		"a later call": func(r *openRun, s *timedSession) {
			<-r.Done()
			s.call(r, opDeferred, OutsideCall{})
		},
	} {
		withTimedSession(t, Input{}, func(t *testing.T, r *openRun, s *timedSession) {
			time.AfterFunc(time.Second, func() { r.Stop(abi.LeaseLost) })
			catchAbort(func() { step(r, s) })
			checktest.Same(t, "the end of "+name, r.run.ending.forcedEnd.Cause, abi.LeaseLost)
			checktest.Same(t, "the answers after "+name, len(s.answered), 0)
		})
	}
}

func TestWhichOpenCallsAreAwaited(t *testing.T) {
	withTimedSession(t, Input{}, func(t *testing.T, r *openRun, s *timedSession) {
		cs := &r.run.calls
		began := time.Now()
		s.begin(r, opSlowRead, OutsideCall{TTL: time.Hour})
		s.begin(r, slowWrite, OutsideCall{TTL: time.Second})
		s.begin(r, slowWrite, OutsideCall{Target: "fail", TTL: 2 * time.Second})
		cs.awaitWrites()
		cs.awaitWrites()
		checktest.Same(t, "the wait", time.Since(began), 2*time.Second)
		checktest.Same(t, "the announced waits", s.waits, 2)
		checktest.Same(t, "the answers", fmt.Sprint(s.answered), "[too large: raise the limit]")
		end := abi.End{Cause: abi.Returned, Outcome: abi.Outcome{Kind: abi.Success}}
		cs.judgeWrites(&end)
		checktest.Same(t, "the outcome", end.Outcome.Kind, abi.Retry)
		checktest.Same(t, "the error", end.Text, "the handler has returned, but a write that it did not wait for has failed: too large: raise the limit")
		s.begin(r, slowWrite, OutsideCall{TTL: time.Hour})
		r.wantAbort(abi.Timeout, "deadline of 30s exceeded; the handler had returned, but its write was not finished", cs.awaitWrites)
		s.answered = nil
		r.finish()
		checktest.Same(t, "the answers after the run", fmt.Sprint(s.answered), fmt.Sprint([]error{capability.ErrLeft, capability.ErrLeft}))
		checktest.Same(t, "the open calls", len(cs.open), 0)
	})
}

func TestLimitOfOpenCallsByCapability(t *testing.T) {
	r := beginRun(t, Config{}, Input{})
	shared := newTimedSession()
	other := newTimedSession()
	own := newTimedSession()
	own.k.MaxOpen = 1
	shared.begin(r, opQuickRead, OutsideCall{})
	other.begin(r, opQuickRead, OutsideCall{})
	own.begin(r, opQuickRead, OutsideCall{})
	checktest.Same(t, "countOpen of a shared and an own limit", fmt.Sprint(r.run.calls.countOpen(shared.k), r.run.calls.countOpen(own.k)), "2 1")
	_, err := (*capabilityRun)(r.Call).Start(own.k, opQuickRead, OutsideCall{})
	checktest.Same(t, "Start() at the limit", fmt.Sprint(err), "too large: a run can have 1 requests at once; wait for one first")
	checktest.Same(t, "the refusal", r.run.refusals.worst, capability.Refusal{})
	checktest.Same(t, "Do() at the limit", own.call(r, opQuickRead, OutsideCall{}).Err, nil)
}

func TestMemoryThatCallsHold(t *testing.T) {
	withTimedSession(t, Input{}, func(t *testing.T, r *openRun, s *timedSession) {
		run := (*capabilityRun)(r.Call)
		held := func(when string, size uint64) {
			t.Helper()
			checktest.Same(t, "the bytes held "+when, r.inst.memory.bodies, size)
		}
		first := s.call(r, opQuickRead, OutsideCall{Body: make([]byte, 100)})
		held("after a call", 100)
		second := run.Wait(s.k, s.begin(r, opSlowRead, OutsideCall{Body: make([]byte, 20)}).ID, first)
		held("after Wait", 20)
		run.Release(second)
		run.Release(second)
		held("after Release", 0)
		run.Hold(9)
		run.Drop(4)
		held("after Hold and Drop", 5)

		began := time.Now()
		x := s.begin(r, opSlowRead, OutsideCall{Body: make([]byte, 30), TTL: time.Hour})
		checktest.Same(t, "fd_close of an open call", r.wasi("fd_close", int(x.ID)), errnoSuccess)
		checktest.Same(t, "its wait, error and the open calls", fmt.Sprint(time.Since(began), x.Err, len(r.run.calls.open)), "0s context canceled 0")
		held("after fd_close", 5)
		checktest.Same(t, "the second fd_close", r.wasi("fd_close", int(x.ID)), errnoSuccess)

		r.fillHost()
		r.wantAbort(abi.Interrupted, "the host has reached", func() { s.call(r, opQuickRead, OutsideCall{Body: make([]byte, 1<<20)}) })
	})
}

func TestPollOfCallsAndTimers(t *testing.T) {
	withTimedSession(t, Input{}, func(t *testing.T, r *openRun, s *timedSession) {
		x := s.begin(r, opSlowRead, OutsideCall{TTL: time.Second})
		poll := func(after time.Duration) string {
			s.waits = 0
			began := time.Now()
			due := r.run.recording.poll(&tape.Poll{Calls: []*tape.Exchange{&x.Exchange}, After: after})
			return fmt.Sprintf("due %t after %s, announced %d", due, time.Since(began), s.waits)
		}
		checktest.Same(t, "poll(0)", poll(0), "due true after 0s, announced 0")
		checktest.Same(t, "a short poll", poll(shortWait-time.Millisecond), "due true after 9ms, announced 0")
		checktest.Same(t, "a long poll", poll(shortWait), "due true after 10ms, announced 1")
		checktest.Same(t, "a poll without a timer", poll(-1), "due false after 981ms, announced 1")
		x = s.begin(r, opSlowRead, OutsideCall{})
		synctest.Wait()
		checktest.Same(t, "poll(0) after the answer", poll(0), "due false after 0s, announced 0")
	})
}

func TestGoroutineOfACallEndsItsContext(t *testing.T) {
	r := beginRun(t, Config{}, Input{})
	var given context.Context
	k := (&fakeSession{do: func(ctx context.Context, x *capability.Exchange) (Answer, error) {
		given = ctx
		return Answer{}, nil
	}}).kind()
	run := (*capabilityRun)(r.Call)
	wait := func(op *capability.Op) *capability.Exchange {
		id, err := run.Start(k, op, OutsideCall{})
		checktest.Same(t, "the error of Start", err, nil)
		return run.Wait(k, id, nil)
	}
	wait(opSlowRead)
	checktest.Same(t, "the context's error", given.Err(), context.Canceled)
	x := wait(&capability.Op{Effect: capability.Reads, Concurrent: true, Received: func(*Answer) { panic("a bug") }})
	checktest.Same(t, "the answer after a panic", x.Answer, nil)
}

func TestSessionsAtTheEndOfARun(t *testing.T) {
	r := beginRun(t, Config{Instances: Reuse}, Input{})
	s := newTimedSession()
	s.finished = true
	watcher := &keptWatcher{run: (*capabilityRun)(r.Call)}
	r.run.calls.sessions = []session{{s.k, s}, {s.k, watcher}}
	r.run.instance = nil
	r.run.calls.endSessions(r.inst, new(abi.End))
	checktest.Same(t, "the leftover of finished sessions", r.inst.leftover, "")
	checktest.Same(t, "whether Ends finds its state", watcher.found, true)
	checktest.Same(t, "the run's instance", r.run.instance, nil)
	s.finished = false
	r.run.calls.endSessions(r.inst, new(abi.End))
	checktest.Same(t, "the leftover of a Spoiler", r.inst.leftover, "spoiled")
}

// keptWatcher notes whether Run.Kept works while its session ends.
type keptWatcher struct {
	fakeSession
	run   capability.Run
	found bool
}

func (w *keptWatcher) Ends(*abi.End) bool {
	w.found = w.run.Kept(web.Kind) != nil
	return true
}

func TestCallStartAndWaitRefuse(t *testing.T) {
	r := beginRun(t, Config{}, Input{})
	const needsName = "a call needs a name, which has at most 64 KiB with its target"
	for _, tc := range []struct{ name, target, why string }{
		{"", "", needsName},
		{"other", "", `this host has no call "other"; a newer one may`},
		{"kv_get", strings.Repeat("x", capability.MaxHead), needsName},
		{"run_side", "message", "run_side is for worker instances, and its target is message, background or empty"},
		{"run_progress", "2", "the target of run_progress is a number from 0 to 1, or empty"},
		{"run_refused", "grant", "run_refused needs a text, and the target address, grant, limit or fatal"},
	} {
		checktest.Same(t, "call_start of "+tc.name, r.host(callStart, tc.name, tc.target, "", 0), abi.ErrMalformed)
		checktest.Same(t, "the explanation for "+tc.name, r.run.refusals.latest, explanation{malformed, tc.why})
	}
	checktest.Same(t, "call_start without a grant", r.host(callStart, "kv_get", "key", "", 0), abi.ErrNotGranted)
	checktest.Same(t, "call_wait for a notice", r.host(callWait, noticeID, answerAt, 10), 0)
	checktest.Same(t, "call_wait without a computation", r.host(callWait, computeID, answerAt, 10), abi.ErrAbsent)
	s := newTimedSession()
	named := int(s.begin(r, opQuickRead, OutsideCall{Target: "body"}).ID)
	unnamed := int(s.begin(r, &capability.Op{Effect: capability.Reads}, OutsideCall{}).ID)
	checktest.Same(t, "call_wait", r.answer(r.host(callWait, named, answerAt, 10)), "body")
	checktest.Same(t, "call_wait for an Op without a name", r.host(callWait, unnamed, answerAt, 10), abi.ErrAbsent)
	r.Stop(abi.Cancelled)
	r.wantAbort(abi.Cancelled, "", func() { r.host(callWait, named, answerAt, costlyBytes+1) })
}

// standInFor takes the calls of one capability.
type standInFor string

func (s standInFor) Has(name string) bool                      { return name == string(s) }
func (standInFor) Answer(string, *OutsideCall) (Answer, error) { return Answer{}, nil }

type refusingOutbox struct{}

func (refusingOutbox) Check(queue string, _ *drivers.Message) error { return errors.New("no " + queue) }

func TestRunAsCapabilitiesSeeIt(t *testing.T) {
	r := beginRun(t, Config{}, Input{})
	run := (*capabilityRun)(r.Call)
	checktest.Same(t, "Taped(), Durable() and Debugs()", fmt.Sprint(run.Taped(), run.Durable(), run.Debugs()), "false false false")
	checktest.Same(t, "MayStream()", run.MayStream(web.Kind), true)
	r.StandIn = standInFor(web.Kind.Name)
	checktest.Same(t, "MayStream() with and without a stand-in", fmt.Sprint(run.MayStream(web.Kind), run.MayStream(tcp.Kind)), "false true")
	r.Replay = &Record{}
	checktest.Same(t, "MayStream() in a replay", run.MayStream(tcp.Kind), false)
	r.Replay = nil
	r.run.m.cfg.Durable = true
	checktest.Same(t, "MayStream() of a durable handler", run.MayStream(tcp.Kind), false)

	started := run.Started(web.Kind)
	checktest.Same(t, "the second Started()", run.Started(web.Kind), started)
	checktest.Same(t, "whether capabilities share Started()", run.Started(tcp.Kind) == started, false)

	x := &capability.Exchange{Kind: web.Kind}
	checktest.Same(t, "Defer() without an outbox", run.Defer(x, Send{Queue: "a"}), nil)
	r.Input.Outbox = refusingOutbox{}
	checktest.Same(t, "Defer() that the outbox refuses", fmt.Sprint(run.Defer(x, Send{Queue: "b"})), "no b")
	checktest.Same(t, "the number of sends", len(r.run.output.sends), 1)

	run.Refused(capability.Refusal{Class: capability.NoGrant, Why: "why"})
	run.Log(slog.LevelInfo, "a line", slog.String("error", "that is why"))
	checktest.Same(t, "worstLogged after an info", r.run.refusals.worstLogged, false)
	run.Log(slog.LevelWarn, "a line", slog.String("error", "another"))
	checktest.Same(t, "worstLogged after another warning", r.run.refusals.worstLogged, false)
	run.Log(slog.LevelWarn, "a line", slog.String("error", "that is why"))
	checktest.Same(t, "worstLogged after a warning", r.run.refusals.worstLogged, true)
	checktest.Same(t, "the lines in the log", strings.Count(r.log.String(), "a line"), 3)

	for _, f := range capabilityFuncs() {
		if f.name == "kv_get" {
			r.wantAbort(abi.Trap, "trap: out of bounds memory access in kv_get", func() { r.host(f.call, 1<<30, 1, 0, 0) })
		}
	}
}

func TestGrantsForLookupsAndStandIns(t *testing.T) {
	r := beginRun(t, Config{HTTPCalls: 5, Grants: map[string]drivers.Settings{"tcp": {}}}, Input{})
	cs := &r.run.calls
	through := cs.grant(dns.Kind).(*dns.Grant).Through
	checktest.Same(t, "whether lookups go through tcp alone", len(through) == 1 && through[0] == tcp.Kind, true)
	checktest.Same(t, "the grant for requests", cs.grant(web.Kind), nil)
	for name, looksUp := range map[string]bool{web.Kind.Name: false, tcp.Kind.Name: false, dns.Kind.Name: true, "kv": true} {
		r.StandIn = standInFor(name)
		checktest.Same(t, "whether lookups are granted with a stand-in for "+name, cs.grant(dns.Kind) != nil, looksUp)
	}
	r.StandIn = standInFor(web.Kind.Name)
	checktest.Same(t, "the limit of requests with a stand-in", cs.grant(web.Kind).(*web.Grant).Calls, 5)

	var seen []int
	in := &Input{OnHTTP: func(_, _ string, status int, _ time.Time, _ error) { seen = append(seen, status) }}
	for _, x := range []capability.Exchange{
		{Kind: web.Kind, Op: opQuickRead, Call: OutsideCall{Answer: &Answer{Status: 204}}},
		{Kind: web.Kind, Op: opQuickRead},
		{Kind: web.Kind, Op: opRelay},
		{Kind: tcp.Kind, Op: opQuickRead},
	} {
		notifyReleasedObserver(in, &exchange{Exchange: tape.Exchange{Exchange: x}}, time.Time{}, nil)
	}
	checktest.Same(t, "the statuses that OnHTTP got", fmt.Sprint(seen), "[204 0]")
}

func TestNeedsFindsEachKindOfQuote(t *testing.T) {
	for _, script := range []string{`"kv_get"`, "'kv_get'", "`kv_get`"} {
		checktest.Same(t, "Needs("+script+")", fmt.Sprint(Needs(nil, nil, []byte(script))), "[kv]")
	}
	checktest.Same(t, "Needs of a module without a call's name", len(Needs([]string{abi.Module + ".call_start"}, []byte("x"), nil)), 0)
}
