package engine

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tetratelabs/wazero/api"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/extismmem"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/inner"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/tmpfs"
	"github.com/guesthand/guesthand/host/internal/sandbox/folders"
)

// openRun is a run in progress in which the test plays the guest, and calls host functions directly.
type openRun struct {
	*Call
	t    *testing.T
	inst *instance
	log  bytes.Buffer
}

// answerAt is where the tests let the host write into the guest's memory.
const answerAt = 32 << 10

func beginRun(t *testing.T, cfg Config, in Input) *openRun {
	t.Helper()
	r := &openRun{Call: &Call{Input: in}, t: t}
	e, err := New(Options{Logger: slog.New(slog.NewTextHandler(&r.log, nil))})
	if err != nil {
		t.Fatal(err)
	}
	wasm, err := os.ReadFile("testdata/noop.wasm")
	if err != nil {
		t.Fatal(err)
	}
	m, err := e.Load(t.Context(), wasm, cfg)
	if err != nil {
		t.Fatal(err)
	}
	r.prepare(m)
	r.run.recording.begin()
	r.inst = newInstance(m)
	r.run.watchdog.begin(time.Now(), time.Minute)
	if err := r.inst.initialize(r.Call); err != nil {
		t.Fatal(err)
	}
	r.run.calls.memory = r.inst.memory
	r.inst.attach(r.Call)
	t.Cleanup(func() {
		r.finish()
		r.inst.Close()
		if err := e.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
	return r
}

// host calls a host function. A string becomes an address and a length.
func (r *openRun) host(f func(*Call, api.Module, []uint64), args ...any) int32 {
	var stack []uint64
	at := uint32(1024)
	for _, arg := range args {
		if text, ok := arg.(string); ok {
			r.inst.guest.WriteString(at, text)
			stack = append(stack, uint64(at), uint64(len(text)))
			at += uint32(len(text))
		} else {
			stack = append(stack, uint64(arg.(int)))
		}
	}
	f(r.Call, r.inst.mod, stack)
	return int32(stack[0])
}

// answer returns what a host function has written to answerAt, given the function's result.
func (r *openRun) answer(size int32) string {
	if size < 0 {
		return fmt.Sprint("error ", size)
	}
	b, _ := r.inst.guest.Read(answerAt, uint32(size))
	return string(b)
}

func (r *openRun) wasi(name string, args ...any) errno {
	all := wasiWithFiles()
	return errno(r.host(all[slices.IndexFunc(all, func(f hostFunc) bool { return f.name == name })].call, args...))
}

// wantAbort checks that a step ends the run, and then lets the run go on.
func (r *openRun) wantAbort(cause abi.Cause, text string, step func()) {
	r.t.Helper()
	catchAbort(step)
	if got := r.run.ending.forcedEnd; got.Cause != cause || !strings.HasPrefix(got.Text, text) {
		r.t.Errorf("the run has ended with %s %q, want %s %q", got.Cause, got.Text, cause, text)
	}
	r.run.ending.endState = endState{}
}

// fillHost leaves the run no memory beyond what it has.
func (r *openRun) fillHost() {
	b := r.run.m.engine.budget
	b.Change(0, 1<<60)
	r.t.Cleanup(func() { b.GiveBack(1 << 60) })
}

func TestCompute(t *testing.T) {
	r := beginRun(t, Config{}, Input{})
	checktest.Same(t, "call_start(compute)", r.host(callStart, "compute", "digest md5 ", "abc", 0), computeID)
	checktest.Same(t, "call_wait with a short buffer", r.host(callWait, computeID, answerAt, 15), 16)
	checktest.Same(t, "the digest", fmt.Sprintf("%x", r.answer(r.host(callWait, computeID, answerAt, 16))), "900150983cd24fb0d6963f7d28e17f72")
	checktest.Same(t, "call_wait once more", r.host(callWait, computeID, answerAt, 16), 0)
	checktest.Same(t, "call_start of an unknown function", r.host(callStart, "compute", "pi", "", 0), abi.ErrMalformed)
	checktest.Same(t, "its answer", r.answer(r.host(callWait, computeID, answerAt, 100)), `this host cannot compute "pi"; a newer one may`)

	p := r.run.calls.computing
	for _, total := range []int{3000, 5000, 1000} {
		p.Hold(total)
		checktest.Same(t, "the bytes held", r.inst.memory.bodies, uint64(total))
	}
	r.fillHost()
	r.wantAbort(abi.Interrupted, "the host has reached its memory limit", func() { p.Hold(1 << 30) })
	checktest.Same(t, "hostFull", r.inst.memory.hostFull, true)
	r.Stop(abi.LeaseLost)
	r.wantAbort(abi.LeaseLost, "lease lost", p.Yield)
}

func TestProgressReports(t *testing.T) {
	r := beginRun(t, Config{Secrets: map[string]string{"S": "marker-secret"}}, Input{})
	for _, fraction := range []string{"-0.1", "1.01", "NaN", "half", "0." + strings.Repeat("0", 31)} {
		checktest.Same(t, "run_progress of "+fraction, r.host(callStart, "run_progress", fraction, "", 0), abi.ErrMalformed)
	}
	for fraction, number := range map[string]float64{"0": 0, "0.25": 0.25, "1": 1} {
		checktest.Same(t, "run_progress of "+fraction, r.host(callStart, "run_progress", fraction, "at marker-secret", 0), noticeID)
		checktest.Same(t, "Fraction", *r.Progress().Fraction, number)
		checktest.Same(t, "Text", r.Progress().Text, "at [secret.S]")
	}
	r.host(callStart, "run_progress", "", strings.Repeat("é", 200), 0)
	checktest.Same(t, "a long report", *r.Progress(), Progress{Text: strings.Repeat("é", 128)})
	var c Call
	c.reported.Store(r.Progress())
	c.Reset(Input{})
	checktest.Same(t, "Progress() after Reset", c.Progress(), nil)
}

func TestNotices(t *testing.T) {
	r := beginRun(t, Config{}, Input{})
	checktest.Same(t, "run_side outside a worker", r.host(callStart, "run_side", "message", "", 0), abi.ErrMalformed)
	checktest.Same(t, "run_refused without a text", r.host(callStart, "run_refused", "grant", "", 0), abi.ErrMalformed)
	checktest.Same(t, "run_refused of an unknown class", r.host(callStart, "run_refused", "other", "why", 0), abi.ErrMalformed)
	checktest.Same(t, "inner without a frame", r.host(callStart, "inner", "", "", 0), inner.Returned)
	checktest.Same(t, "inner with a short frame", r.host(callStart, "inner", "", "short", 0), abi.ErrMalformed)
	checktest.Same(t, "run_keep_sends", r.host(callStart, "run_keep_sends", "", "", 0), noticeID)
	checktest.Same(t, "run_strict", r.host(callStart, "run_strict", "", "", 0), noticeID)
	r.host(stateWrite, "new")
	checktest.Same(t, "state_read after state_write", r.answer(r.host(stateRead, answerAt, 10)), "new")

	complete := func(end abi.End) string {
		result := Result{End: end}
		completeResult(r.Call, &result)
		return fmt.Sprintf("state %t, sends %t", result.KeepState, result.KeepSends)
	}
	checktest.Same(t, "what a failure keeps", complete(abi.End{Cause: abi.Returned}), "state true, sends true")
	checktest.Same(t, "what a trap keeps", complete(abi.End{Cause: abi.Trap}), "state true, sends false")
	r.host(callStart, "run_refused", "grant", "why", 0)
	checktest.Same(t, "what a refused run keeps", complete(abi.End{Cause: abi.Returned}), "state true, sends false")
}

func TestEnvironmentOfAScript(t *testing.T) {
	headers := drivers.Header{}
	headers.Set(abi.HeaderCohortMember, "7")
	cfg := Config{Job: "j", Values: map[string]string{"A": "1"}, Secrets: map[string]string{"A": "shadowed", "S": "marker-secret"}}
	r := beginRun(t, cfg, Input{Queue: "q", ID: "id", Payload: []byte("p"), Headers: headers})
	read := func(name string) string { return r.answer(r.host(attributeRead, name, answerAt, 100)) }
	checktest.Same(t, "env", read("env"), "A\x00S\x00")
	checktest.Same(t, "env.A", read("env.A"), "1")
	checktest.Same(t, "env.S", read("env.S"), "marker-secret")
	for i := range maxUnset + 1 {
		read(fmt.Sprint("env.V", i))
	}
	read("env." + strings.Repeat("X", maxUnsetName+1))
	a := &r.run.attributes
	checktest.Same(t, "the variables that were not found", fmt.Sprint(len(a.unset), a.unset[0]), "64V1")
	checktest.Same(t, "the hint for V5", a.environmentHint("KeyError: V5"), " (V5 is in neither config nor secrets of this handler)")
	checktest.Same(t, "the hint for another error", a.environmentHint("boom"), "")
	r.run.starting = true
	checktest.Same(t, "the hint during a start", a.environmentHint("boom"), " (if it needs its secrets to start, set secrets_at_start = true)")
	checktest.Same(t, "start.withheld", read("start.withheld"), "S\x00")
	checktest.Same(t, "start.instances", read("start.instances"), "fresh")
	checktest.Same(t, "start.memory", read("start.memory"), "67108864")

	run := (*capabilityRun)(r.Call)
	checktest.Same(t, "Identity()", strings.Join(run.Identity(abi.HeaderCohortMember), " "), "q j id 7 p")
	r.Mark = "mark"
	checktest.Same(t, "Identity() with a mark", strings.Join(run.Identity(abi.HeaderCohortMember), " "), "q j id 7 p mark")
}

func TestFolders(t *testing.T) {
	const create, write = 1, 1 << 6
	dir := t.TempDir()
	cfg := Config{Grants: map[string]drivers.Settings{folders.Key: {"write": []string{"/out=" + dir}, "read": []string{"/in=" + dir}}}}
	open := func(r *openRun, path string) errno {
		return r.wasi("path_open", int(tmpfs.Preopened), 0, path, create, write, 0, 0, answerAt)
	}
	for instances, staysOpen := range map[Instances]bool{Fresh: false, Reuse: true} {
		cfg.Instances = instances
		r := beginRun(t, cfg, Input{})
		checktest.Same(t, "path_open in a folder for writing", open(r, "out/"+string(instances)), errnoSuccess)
		if _, err := os.Stat(filepath.Join(dir, string(instances))); err != nil {
			t.Errorf("the guest's file is not on the disk: %v", err)
		}
		fd, _ := r.inst.guest.ReadUint32Le(answerAt)
		checktest.Same(t, "run_sync", r.host(callStart, "run_sync", "", "", int(fd)), noticeID)
		checktest.Same(t, "the worst refusal so far", r.run.refusals.worst.Class, 0)
		open(r, "in/other")
		checktest.Same(t, "the refusal of a write in a folder for reading", r.run.refusals.worst.Class, capability.NoGrant)

		end := abi.End{Cause: abi.Returned, Outcome: abi.Outcome{Kind: abi.Success}}
		r.inst.leaveDisk(&end)
		checktest.Same(t, "the end", end.Word(), "success")
		checktest.Same(t, "whether the files of "+string(instances)+" stay open", r.inst.files.disk != nil, staysOpen)
	}
	r := beginRun(t, cfg, Input{Replay: &Record{}})
	r.wantAbort(abi.Limit, "a run that is repeated cannot use", func() { open(r, "out/replayed") })
}

// Files, inner modules and Extism's blocks share the handler's limit with the guest's memory.
func TestMemoryBesideTheGuest(t *testing.T) {
	r := beginRun(t, Config{Memory: 5 * pageSize}, Input{}) // the guest has two pages
	l := r.inst.memory
	owner := (*filesOwner)(r.Call)
	(*innerRun)(r.Call).Hold(pageSize)
	checktest.Same(t, "Hold of files up to the limit", owner.Hold(pageSize) && l.Claim(pageSize), true)
	checktest.Same(t, "the instance's size", r.inst.size(), 5*pageSize)
	checktest.Same(t, "Hold of one more byte", owner.Hold(pageSize+1), false)
	checktest.Same(t, "overLimit", l.overLimit, true)
	r.wantAbort(abi.Trap, "trap: no memory for an inner module", func() { (*innerRun)(r.Call).Hold(pageSize + 1) })
	(*innerRun)(r.Call).Hold(0)
	checktest.Same(t, "the size without inner modules", r.inst.size(), 4*pageSize)
	owner.Refused(tmpfs.NoSpace, "/tmp is full")
	checktest.Same(t, "the refusal", r.run.refusals.worst, capability.Refusal{Class: capability.OverLimit, Why: "/tmp is full"})

	l.reserved = 0
	r.run.m.engine.budget.GiveBack(r.run.m.engine.budget.Reserved())
	r.fillHost()
	checktest.Same(t, "Hold on a full host", owner.Hold(2*pageSize), false)
	checktest.Same(t, "hostFull", l.hostFull, true)
	r.wantAbort(abi.Trap, "trap: unreachable", func() { (*innerRun)(r.Call).Fail(errors.New("wasm error: unreachable")) })
}

// fakeSession is a capability whose behaviour the test sets.
type fakeSession struct {
	admit    error
	do       func(ctx context.Context, x *capability.Exchange) (Answer, error)
	answered []error
	finished bool
}

func (s *fakeSession) Admit(*capability.Exchange) error { return s.admit }
func (s *fakeSession) Answered(x *capability.Exchange)  { s.answered = append(s.answered, x.Err) }
func (s *fakeSession) Waits()                           {}
func (s *fakeSession) Ends(*abi.End) bool               { return s.finished }

func (s *fakeSession) Do(ctx context.Context, x *capability.Exchange) (Answer, error) {
	return s.do(ctx, x)
}

func (s *fakeSession) kind() *capability.Kind {
	return &capability.Kind{Name: "fake", Begin: func(*capability.Kind, capability.Run, any) capability.Session { return s }}
}

var slowWrite = &capability.Op{Name: "write", Effect: capability.Writes, Concurrent: true}

func TestCallThatPanics(t *testing.T) {
	r := beginRun(t, Config{}, Input{})
	k := (&fakeSession{do: func(context.Context, *capability.Exchange) (Answer, error) { panic("a bug") }}).kind()
	run := (*capabilityRun)(r.Call)
	id, err := run.Start(k, slowWrite, OutsideCall{})
	checktest.Same(t, "the error of Start", err, nil)
	if x := run.Wait(k, id, nil); !errors.Is(x.Err, capability.ErrUnavailable) || !strings.Contains(r.log.String(), "request panicked") {
		t.Errorf("Wait() = %v with the log %q, want ErrUnavailable and a logged panic", x.Err, &r.log)
	}
}

func TestOpenWritesAreAwaited(t *testing.T) {
	r := beginRun(t, Config{}, Input{})
	failure := errors.New("the server is down")
	s := &fakeSession{do: func(_ context.Context, x *capability.Exchange) (Answer, error) {
		x.Reserve(len(x.Target) << 20)
		return Answer{}, failure
	}}
	k := s.kind()
	start := func(target string) {
		_, err := (*capabilityRun)(r.Call).Start(k, slowWrite, OutsideCall{Target: target})
		checktest.Same(t, "the error of Start", err, nil)
	}
	start("")
	r.run.ending.force(abi.End{Cause: abi.Returned}) // as after the proc_exit of a command
	r.run.calls.awaitWrites()
	if !slices.Equal(s.answered, []error{failure}) || !r.run.ending.forced {
		t.Errorf("the session has got %v, and the exit stands: %t; want the failure, and true", s.answered, r.run.ending.forced)
	}
	r.fillHost()
	start("large")
	r.wantAbort(abi.Interrupted, "the host has reached", r.run.calls.awaitWrites)
}

// countingStandIn answers with the number of calls that it has had.
type countingStandIn struct{ calls int }

func (*countingStandIn) Has(string) bool { return true }

func (s *countingStandIn) Answer(string, *OutsideCall) (Answer, error) {
	s.calls++
	return Answer{Status: s.calls}, nil
}

func TestStandInAnswersARepeatedReadOnce(t *testing.T) {
	r := beginRun(t, Config{}, Input{StandIn: new(countingStandIn)})
	k := (&fakeSession{admit: capability.ErrNotGranted}).kind()
	var got []int
	for _, step := range []struct {
		effect capability.Effect
		cut    bool
	}{{capability.Reads, true}, {capability.Reads, false}, {capability.Reads, true}, {capability.Writes, false}} {
		x := (*capabilityRun)(r.Call).Do(k, &capability.Op{Effect: step.effect}, OutsideCall{})
		x.Cut = step.cut // the answer did not fit into the guest's buffer
		got = append(got, x.Answer.Status)
	}
	checktest.Same(t, "the answers", fmt.Sprint(got), "[1 1 2 3]")
}

func TestOptionalCallsAreSkipped(t *testing.T) {
	optional := &capability.Op{Effect: capability.Reads, Optional: true}
	k := new(fakeSession).kind()
	r := beginRun(t, Config{}, Input{Replay: &Record{}})
	checktest.Same(t, "in a replay that lacks the call", (*capabilityRun)(r.Call).Do(k, optional, OutsideCall{}).Err, capability.ErrSkipped)
	r = beginRun(t, Config{}, Input{})
	r.run.starting = true
	checktest.Same(t, "during a start", (*capabilityRun)(r.Call).Do(k, optional, OutsideCall{}).Err, capability.ErrSkipped)
}

type number int

func (n number) Clone() any { return n + 1 }

func TestWhatSessionsLeave(t *testing.T) {
	for instances, leftover := range map[Instances]string{Fresh: "", Reuse: "a message has left calls of fake unfinished"} {
		r := beginRun(t, Config{Instances: instances}, Input{})
		k := new(fakeSession).kind()
		run := (*capabilityRun)(r.Call)
		run.Session(k)
		kept := run.Kept(k)
		checktest.Same(t, "whether "+string(instances)+" keeps a capability's state", kept != nil, instances == Reuse)
		checktest.Same(t, "the second Kept()", run.Kept(k), kept)
		r.run.calls.endSessions(r.inst, new(abi.End))
		checktest.Same(t, "the leftover", r.inst.leftover, leftover)
	}
	r := beginRun(t, Config{}, Input{})
	k := new(fakeSession).kind()
	r.inst.snapshot = &snapshot{kept: map[*capability.Kind]capability.Cloner{k: number(1)}}
	checktest.Same(t, "the state from a warm image", *(*capabilityRun)(r.Call).Kept(k), any(number(2)))
}

func TestRecordsThatCannotBeRepeated(t *testing.T) {
	for reason, cfg := range map[string]Config{
		"the module was loaded without an origin": {},
		"messages share instances":                {Origin: NewOrigin(), Instances: Reuse},
		"":                                        {Origin: NewOrigin()},
	} {
		var record Record
		beginRun(t, cfg, Input{Record: &record})
		checktest.Same(t, "Incomplete", record.Incomplete, reason)
	}
}

func TestBackgroundWorkIsThrottled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := beginRun(t, Config{}, Input{})
		w := newWorker(r.inst)
		pauseAfter := func(computed time.Duration) time.Duration {
			w.own.run.processor.taken = -computed
			began := time.Now()
			w.throttle()
			return time.Since(began)
		}
		checktest.Same(t, "the pause during a message", pauseAfter(time.Hour), 0)
		w.idle.recalled = make(chan struct{})
		checktest.Same(t, "the pause within the burst", pauseAfter(time.Second), 0)
		checktest.Same(t, "the pause beyond the burst", pauseAfter(time.Second), 10*time.Second)
		checktest.Same(t, "the warnings", strings.Count(r.log.String(), "background work is slowed down"), 1)
		time.AfterFunc(time.Second, func() { close(w.idle.recalled) })
		checktest.Same(t, "a pause that a message ends", pauseAfter(time.Second), time.Second)
		checktest.Same(t, "the pause while a message waits", pauseAfter(time.Second), 0)
		w.idle.recalled = make(chan struct{})
		checktest.Same(t, "the pause after that message", pauseAfter(0), 0)
	})
}

func TestWASIErrors(t *testing.T) {
	const outside, unknown, at = 1 << 30, 9, answerAt
	r := beginRun(t, Config{Job: "job", Values: map[string]string{"A": "1"}}, Input{})
	r.inst.guest.WriteUint64Le(512, outside|1<<32) // a vector whose buffer is outside the memory
	for _, tc := range []struct {
		name string
		args []any
		want errno
	}{
		{"sched_yield", []any{7}, errnoSuccess},
		{"random_get", []any{at, 3000}, errnoSuccess},
		{"random_get", []any{outside, 1}, errnoFault},
		{"clock_time_get", []any{clockMonotonic, 0, at}, errnoSuccess},
		{"clock_time_get", []any{2, 0, at}, errnoInval},
		{"clock_time_get", []any{clockRealtime, 0, outside}, errnoFault},
		{"args_sizes_get", []any{at, at}, errnoSuccess},
		{"args_sizes_get", []any{at, outside}, errnoFault},
		{"args_get", []any{at, at + 4}, errnoSuccess},
		{"args_get", []any{outside, at}, errnoFault},
		{"environ_sizes_get", []any{outside, at}, errnoFault},
		{"environ_get", []any{at, outside}, errnoFault},
		{"fd_read", []any{fdStdout, 0, 0, at}, errnoBadf},
		{"fd_read", []any{fdStdin, 0, maxVectors + 1, at}, errnoInval},
		{"fd_read", []any{fdStdin, 0, 0, outside}, errnoFault},
		{"fd_write", []any{fdStdin, 0, 0, at}, errnoBadf},
		{"fd_write", []any{fdStdout, 0, 1, at}, errnoSuccess},
		{"fd_write", []any{fdStdout, outside, 1, at}, errnoFault},
		{"fd_write", []any{fdStderr, 512, 1, at}, errnoFault},
		{"fd_seek", []any{fdStderr}, errnoNosys},
		{"fd_seek", []any{unknown}, errnoBadf},
		{"fd_pread", []any{fdStdin}, errnoSpipe},
		{"fd_renumber", []any{fdStdout, fdStderr}, errnoNotsup},
		{"fd_renumber", []any{fdStdout, unknown}, errnoBadf},
		{"fd_fdstat_set_flags", []any{fdStdout, flagNonblock}, errnoNosys},
		{"fd_fdstat_set_flags", []any{fdStdout, 0}, errnoSuccess},
		{"fd_fdstat_get", []any{fdStdout, at}, errnoSuccess},
		{"fd_fdstat_get", []any{fdStdout, outside}, errnoFault},
		{"fd_fdstat_get", []any{unknown, at}, errnoBadf},
		{"fd_filestat_get", []any{fdStderr, at}, errnoSuccess},
		{"fd_filestat_get", []any{fdStderr, outside}, errnoFault},
		{"fd_filestat_get", []any{unknown, at}, errnoBadf},
		{"poll_oneoff", []any{64, at, 0, at}, errnoInval},
		{"poll_oneoff", []any{64, at, maxVectors + 1, at}, errnoInval},
		{"poll_oneoff", []any{outside, at, 1, at}, errnoFault},
		{"poll_oneoff", []any{64, outside, 1, at}, errnoFault},
		{"poll_oneoff", []any{64, at, 1, outside}, errnoFault},
		{"poll_oneoff", []any{64, at, 1, at}, errnoSuccess},
		{"fd_close", []any{unknown}, errnoBadf},
		{"fd_close", []any{fdStdout}, errnoSuccess},
		{"fd_close", []any{fdStdout}, errnoBadf},
		{"fd_write", []any{fdStdout, 0, 0, at}, errnoBadf},
	} {
		checktest.Same(t, fmt.Sprint(tc.name, tc.args), r.wasi(tc.name, tc.args...), tc.want)
	}
}

func TestPollSubscriptions(t *testing.T) {
	r := beginRun(t, Config{}, Input{})
	for _, tc := range []struct {
		tag      byte
		id       uint32 // a clock or a descriptor
		absolute uint16
		want     errno
	}{
		{eventClock, clockRealtime, flagAbsolute, errnoSuccess},
		{eventClock, clockMonotonic, flagAbsolute, errnoSuccess},
		{eventClock, 2, flagAbsolute, errnoNotsup},
		{eventFdWrite, fdStderr, 0, errnoSuccess},
		{eventFdRead, fdStderr + 1, 0, errnoBadf},
		{3, 0, 0, errnoInval},
	} {
		const in, out, count = 64, 128, 192
		mem := r.inst.guest
		mem.WriteUint64Le(in, 77)
		mem.WriteByte(in+8, tc.tag)
		mem.WriteUint32Le(in+16, tc.id)
		mem.WriteUint16Le(in+40, tc.absolute)
		r.wasi("poll_oneoff", in, out, 1, count)
		events, _ := mem.Read(count, 1)
		event, _ := mem.Read(out, 11)
		got := fmt.Sprint(events[0], event[0], event[8], event[10])
		checktest.Same(t, fmt.Sprintf("count, user data, error and tag for %+v", tc), got, fmt.Sprint(1, 77, tc.want, tc.tag))
	}
}

// A host function that touches many bytes must notice a stop, because the guest's counters do not see that work.
func TestLargeArgumentsAreCharged(t *testing.T) {
	large := strings.Repeat("x", costlyBytes+1)
	r := beginRun(t, Config{ErrorText: len(large), Values: map[string]string{"A": large}}, Input{Payload: []byte(large)})
	k := &kernel{Memory: extismmem.New(r.inst.memory, 1<<20)}
	defer k.Drop()
	r.run.kernel = k
	block := func() int {
		at, _ := k.Put([]byte(large))
		return int(at)
	}
	r.Stop(abi.Cancelled)
	for name, call := range map[string]func(){
		"payload_read":   func() { r.host(payloadRead, large, 0) },
		"attribute_read": func() { r.host(attributeRead, large, "") },
		"result_write":   func() { r.host(resultWrite, large) },
		"error_write":    func() { r.host(errorWrite, large) },
		"log_write":      func() { r.host(logWrite, 0, large) },
		"environ_get":    func() { r.host(environGet, 0, answerAt) },
		"random_get":     func() { r.host(randomGet, large) },
		"call_start":     func() { r.host(callStart, large, "", "", 0) },
		"run_side":       func() { r.host(callStart, "run_side", large, "", 0) },
		"run_refused":    func() { r.host(callStart, "run_refused", large, "", 0) },
		"run_progress":   func() { r.host(callStart, "run_progress", large, "", 0) },
		"config_get":     func() { r.host(extismConfigGet, block()) },
		"var_get":        func() { r.host(extismVarGet, block()) },
		"var_set":        func() { r.host(extismVarSet, block(), 0) },
		"log_info":       func() { r.host(extismLog(slog.LevelInfo), block()) },
		"reset":          func() { r.host(extismReset, block()) },
		"a new block":    func() { k.give(r.Call, []byte(large)) },
	} {
		catchAbort(call)
		checktest.Same(t, "the end after "+name, r.run.ending.forcedEnd.Cause, abi.Cancelled)
		r.run.ending.endState = endState{}
	}
}

func TestGrantsOfSettings(t *testing.T) {
	grants := grantsOf(&Config{Grants: map[string]drivers.Settings{"tcp": {}, "sql": nil}})
	checktest.Same(t, "whether tcp is granted", grants["tcp"] != nil, true)
	checktest.Same(t, "whether sql is granted", grants["sql"] != nil, false)
}
