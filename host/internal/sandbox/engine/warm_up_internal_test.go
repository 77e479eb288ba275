package engine

import (
	"context"
	"encoding/binary"
	"errors"
	"maps"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/compile"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/samples"
	"github.com/guesthand/guesthand/host/internal/sandbox/instance/kind"
	"github.com/guesthand/guesthand/host/internal/sandbox/tape"
)

// warmingBegan is when the samples for testdata/warming.wat were recorded.
var warmingBegan = time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)

// warmingSamples returns a sample for each payload, which is also the sample's name.
func warmingSamples(payloads ...string) (all []Sample) {
	for _, p := range payloads {
		all = append(all, Sample{Name: p, Record: Record{Payload: []byte(p), Began: warmingBegan.UnixNano()}})
	}
	return all
}

func warmingRig(t *testing.T, cfg Config, payloads ...string) *moduleRig {
	t.Helper()
	wasm, err := WithSamples(rigWasm(t, "warming"), warmingSamples(payloads...))
	rigMust(t, err)
	return newModuleRigOf(t, wasm, cfg)
}

// warmingPatience is a limit that even an overloaded machine keeps. It is also longer than a sample's longest sleep.
var warmingPatience = Config{Timeout: 2 * time.Hour, StartTimeout: 2 * time.Hour}

func TestWarmUpRefusals(t *testing.T) {
	r := newModuleRig(t, "warming", warmingPatience).started()
	const keeps = "the handler keeps something from earlier messages: for sample "
	const later = " as another message, 400 days later, a warm run changes the result"
	for payloads, want := range map[string]string{
		"a b":           "",
		"a a":           "it takes two samples that succeed and have different payloads",
		"a r":           `when it is replayed, sample "r" does not succeed: retry`,
		"a t":           `when it is replayed, sample "t" does not succeed: retry: trap: unreachable`,
		"a l":           `after other runs in the same memory, sample "l" does not succeed: retry`,
		"a u":           `sample "u" leaves a goroutine, a promise or a timer behind; end that before the handler returns`,
		"a z":           "guesthand_settle: trap: unreachable",
		"a n":           keeps + `"n", a warm run changes the result`,
		"a d":           keeps + `"d", a warm run draws 0 random bytes instead of 64`,
		"kid":           keeps + `"kid"` + later,
		"kqueue":        keeps + `"kqueue"` + later,
		"kfailures":     keeps + `"kfailures"` + later,
		"kmax_attempts": keeps + `"kmax_attempts"` + later,
	} {
		all := warmingSamples(strings.Fields(payloads)...)
		info, err := r.TrySamples(t.Context(), all, true)
		if err != nil || info.Samples != len(all) || !strings.HasPrefix(info.Refused, want) || (want == "") != (info.Refused == "") {
			t.Errorf("TrySamples(%s) = %+v, %v; want it refused with %q", payloads, info, err, want)
		}
	}
	sleepers := warmingSamples("s", "a")
	sleepers[0].Record.Began = time.Now().UnixNano()
	info, err := r.TrySamples(t.Context(), sleepers, false)
	rigMust(t, err)
	checktest.Equal(t, "the refusal of a long sleep", info.Refused, "the samples sleep much longer than when they were recorded")
	checktest.Equal(t, "the users of the pool", Running(r.Module), 0)
}

func TestWarmImageOfASmallGuest(t *testing.T) {
	for payloads, runs := range map[string]byte{"a b": 8, "a b c e f": 10} {
		t.Run(payloads, func(t *testing.T) {
			r := warmingRig(t, warmingPatience, strings.Fields(payloads)...).started()
			for range 2 {
				checktest.Equal(t, "the runs and the garbage collections", r.Run(&Call{Input: Input{Payload: []byte("n")}}).Output, []byte{runs + 1, 1})
			}
			checktest.Equal(t, "Refused", r.Info().Warm.Refused, "")
			checktest.Equal(t, "the standby snapshot", r.images.standby.Load(), nil)
			checktest.Equal(t, "the memory of images", r.imageBytes(), r.images.current().image.Cost())
			r.wantLog()
		})
	}
}

func TestWarmUpLeavesTheColdImage(t *testing.T) {
	secret := warmingPatience
	secret.Secrets = map[string]string{"KEY": "sesame-4711"}
	durable := warmingPatience
	durable.Durable = true
	for want, cfg := range map[string]Config{"the samples would bring": secret, "the runs of a handler with durable": durable} {
		r := warmingRig(t, cfg, "a", "b").started()
		r.wantLog("messages get no warm image, see docs/handlers/instances.md#warm-images job=rig reason=" + want)
		checktest.Equal(t, "whether Refused begins with "+want, strings.HasPrefix(r.Info().Warm.Refused, want), true)
		checktest.Equal(t, "the runs and the garbage collections", r.Run(&Call{Input: Input{Payload: []byte("n")}}).Output, []byte{1, 0})
	}
	secret.SecretsAtStart = true
	r := warmingRig(t, secret, "a", "b").started()
	r.wantLog()
	checktest.Equal(t, "coldReason()", strings.Contains(coldReason(r.Module, errors.New("is sesame-4711")), "sesame"), false)
	checktest.Equal(t, "Warm without samples", warmingRig(t, warmingPatience).started().Info().Warm, nil)
}

func TestWarmUpIsCancelledOrLate(t *testing.T) {
	r := warmingRig(t, warmingPatience, "a", "b").started()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	checktest.Equal(t, "useSamples() after a cancel", useSamples(ctx, r.Module), context.Canceled)
	r.cfg.StartTimeout = -time.Second
	checktest.Equal(t, "useSamples() without time", useSamples(t.Context(), r.Module), error(lateStart(errSlowSamples)))
}

func TestWarmUpAdvancesAndCloses(t *testing.T) {
	r := newModuleRig(t, "warming", warmingPatience).started()
	section, err := encodeSamples(warmingSamples("w", "a"))
	rigMust(t, err)
	cold := r.images.current()
	cold.lastID = 7
	w, err := runWarmUp(t.Context(), r.Module, cold, section)
	rigMust(t, err)
	const passed = 4*time.Second + 8*time.Millisecond
	if got := w.clock.Sub(warmingBegan); got < passed || got > passed+time.Second {
		t.Errorf("the samples have moved the wall clock by %s, want about %s", got, passed)
	}
	checktest.Equal(t, "how far the monotonic clock has moved", time.Duration(w.warm.snap.taken.Clock-cold.taken.Clock), w.clock.Sub(warmingBegan))
	checktest.Equal(t, "the latest id", w.warm.snap.lastID, 7)
	checktest.Equal(t, "what capabilities keep", w.warm.snap.kept, map[*capability.Kind]capability.Cloner{})

	inst := r.fromImage()
	inst.lastID = 9
	inst.files.lastFD = 11
	inst.memory.bodies = 1
	rigMust(t, w.advance(t.Context(), inst, &w.samples[1]))
	checktest.Equal(t, "the snapshot's id and descriptor", []uint32{cold.lastID, cold.lastFD}, []uint32{9, 11})
	checktest.Equal(t, "the bodies after a replay", inst.memory.bodies, 0)

	opened := []*instance{w.cold.inst, w.warm.inst}
	w.close()
	checktest.Equal(t, "the replayers' instances", []*instance{w.cold.inst, w.warm.inst}, []*instance{nil, nil})
	checktest.Equal(t, "whether both instances are closed", opened[0].mod == nil && opened[1].mod == nil, true)
}

func TestWarmUpReplaysFromFreshMemory(t *testing.T) {
	r := newModuleRig(t, "warming", warmingPatience).started()
	p := replayer{m: r.Module, snap: r.images.current()}
	defer p.close()
	for payload, kept := range map[string]bool{"a": true, "r": true, "t": false} {
		run, err := p.replay(t.Context(), (&samples.Sample{Payload: []byte(payload)}).Record(warmingBegan, time.Hour))
		rigMust(t, err)
		checktest.Equal(t, "whether the instance is kept after "+payload, p.inst != nil, kept)
		checktest.Equal(t, "whether the time of a replay is negative", run.took < 0, false)
	}
}

func TestWarmUpClockEndsInThePast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for age, want := range map[time.Duration]time.Duration{0: 19 * time.Second, time.Hour: time.Hour} {
			w := warmUp{samples: []samples.Sample{{Began: time.Now().Add(-age), Took: time.Second}, {Took: 2 * time.Second}}}
			w.setClock(3)
			checktest.Equal(t, "the age of the clock", time.Since(w.clock), want)
		}
	})
}

// warmingSession gives each call the same role.
type warmingSession struct {
	capability.Session
	role capability.Role
}

func (s warmingSession) Rehearse(*capability.Exchange) capability.Role { return s.role }
func (s warmingSession) Leaves() string                                { return s.role.Target }
func (s warmingSession) Waits()                                        {}
func (s warmingSession) Ends(*abi.End) bool                            { return true }

func TestSampleRunNotesCalls(t *testing.T) {
	r := newModuleRig(t, "noop", Config{})
	c := newSampleCall(r.Module, new(tape.Record), new(tape.Rehearsal))
	checktest.Equal(t, "whether a replay logs", c.logger().Enabled(t.Context(), 100), false)
	checktest.Equal(t, "whether a replay has every grant", c.StandIn != nil && c.StandIn.Has("sql"), true)
	x := &capability.Exchange{Kind: new(capability.Kind), Call: capability.Call{Name: "ask"}}
	run := sampleRun{end: abi.End{Cause: abi.Returned, Outcome: abi.Outcome{Kind: abi.Success}}}
	for _, tc := range []struct {
		role     capability.Role
		recorded bool
		fault    string
		aside    bool
	}{
		{capability.Role{Target: "a", Aside: true}, true, "", false},
		{capability.Role{Target: "b", Answered: true}, false, "", false},
		{capability.Role{Target: "c"}, false, "has no answer for the call ask c", false},
		{capability.Role{Target: "d", Aside: true}, false, "has no answer for the call ask c", true},
		{capability.Role{Target: "e"}, false, "has no answer for the call ask c", true},
	} {
		c.run.calls.sessions = []session{{x.Kind, warmingSession{role: tc.role}}}
		run.noteCall(c, x, tc.recorded)
		checktest.Equal(t, "the fault and unrecordedAside after "+tc.role.Target, []any{run.fault(), run.unrecordedAside}, []any{tc.fault, tc.aside})
	}
	checktest.Equal(t, "the library's own questions", len(run.Asides), 1)
	run.Add("a large effect", strings.Repeat("x", 8<<20), nil)
	catchAbort(func() { run.noteCall(c, x, true) })
	checktest.Equal(t, "the end of a full trace", c.run.ending.forcedEnd.Cause, abi.Limit)
}

func TestSampleRunNotesItsEnd(t *testing.T) {
	trace := func(change func(*sampleRun, *run)) *samples.Trace {
		s := new(sampleRun)
		r := run{output: output{sends: []Send{{Queue: "q"}}}}
		change(s, &r)
		s.noteEnd(&r)
		return &s.Trace
	}
	for i, tc := range []struct {
		want   string
		change func(*sampleRun, *run)
	}{
		{"", func(s *sampleRun, _ *run) { s.end.Text = "at 0x1234" }},
		{"changes the outcome", func(s *sampleRun, _ *run) { s.end.Outcome.Delay = 1 }},
		{"changes what the host refuses", func(_ *sampleRun, r *run) { r.refusals.strict = true }},
		{"changes the state", func(_ *sampleRun, r *run) { r.output.stateSet = true }},
		{"changes a message to q", func(_ *sampleRun, r *run) { r.output.sends[0].Message = drivers.Message{Payload: []byte("a")} }},
		{"changes a message to q, which is too large to look for random parts; use a smaller sample",
			func(_ *sampleRun, r *run) { r.output.sends[0].Message.Payload = slices.Repeat([]byte("a"), 3<<20) }},
	} {
		warm := trace(tc.change)
		got, err := samples.Compare(func(int) (_, _ *samples.Trace, _ error) { return trace(func(*sampleRun, *run) {}), warm, nil })
		if got != tc.want || err != nil || warm.Full() {
			t.Errorf("case %d: Compare() = %q, %v, and Full() = %t; want %q and false", i, got, err, warm.Full(), tc.want)
		}
	}
}

// warmingHook lets a test act at the beginning of each replay, as a capability would.
type warmingHook struct {
	kind.Lifecycle
	inst   *instance
	before func(*instance, *Call)
}

func (h warmingHook) Serve(run context.Context, end *abi.End) {
	h.before(h.inst, callOf(run))
	h.Lifecycle.Serve(run, end)
}

// warmUpWith warms the rig's module up, and calls before at the beginning of each replay.
func (r *moduleRig) warmUpWith(before func(*instance, *Call)) (*warmUp, error) {
	hooked := *kindNamed(Fresh)
	hooked.New = func(i kind.Instance) kind.Lifecycle {
		return warmingHook{kindNamed(Fresh).New(i), i.(*instance), before}
	}
	r.kind = &hooked
	section, err := encodeSamples(warmingSamples("a", "b"))
	rigMust(r.t, err)
	w, err := runWarmUp(r.t.Context(), r.Module, r.images.current(), section)
	r.t.Cleanup(w.close)
	return w, err
}

type warmingState string

func (s warmingState) Clone() any { return s }

// warmingHolder is a session that has unfinished calls.
type warmingHolder struct{ warmingSession }

func (warmingHolder) Ends(*abi.End) bool { return false }

func TestWarmUpRefusesWhatCapabilitiesLeave(t *testing.T) {
	r := newModuleRig(t, "warming", warmingPatience).started()
	k := &capability.Kind{Name: "fake"}
	for want, before := range map[string]func(*instance, *Call){
		`sample "a" leaves a lock; end that before the handler returns`: func(_ *instance, c *Call) {
			c.run.calls.sessions = []session{{k, warmingSession{role: capability.Role{Target: "a lock"}}}}
		},
		`sample "a" leaves unfinished calls of fake; end that before the handler returns`: func(_ *instance, c *Call) {
			c.run.calls.sessions = []session{{k, warmingHolder{}}}
		},
		"an image cannot keep what the samples have left of fake": func(i *instance, _ *Call) {
			i.kept = map[*capability.Kind]*any{k: new(any(1))}
		},
		"after the samples, it reads a message's environment while starting": func(i *instance, _ *Call) {
			i.snapshot.start.environment = i.snapshot != r.images.current()
		},
		"interrupted: the host is stopping": func(_ *instance, c *Call) { c.Stop(abi.Interrupted) },
		"host error: a bug":                 func(*instance, *Call) { panic("a bug") },
	} {
		_, err := r.warmUpWith(before)
		checktest.Equal(t, "the error of runWarmUp()", rigErrorText(err), want)
	}
}

func TestWarmUpKeepsWhatCapabilitiesKnow(t *testing.T) {
	r := newModuleRig(t, "warming", warmingPatience).started()
	k := new(capability.Kind)
	replays := 0
	seeds := map[uint64]bool{}
	w, err := r.warmUpWith(func(inst *instance, c *Call) {
		replays++
		if inst.unfinished != nil { // the image is taken from this instance
			seeds[binary.LittleEndian.Uint64(c.Replay.Seed)] = true
		}
		inst.kept = map[*capability.Kind]*any{k: new(any(warmingState("a schema"))), new(capability.Kind): new(any)}
		inst.files.lastFD = 11
		ask := func(target string, check capability.Premise) {
			x := new(exchange)
			x.Kind = k
			x.Op = &capability.Op{Effect: capability.Writes}
			x.Target = target
			c.run.calls.sessions = []session{{k, warmingSession{role: capability.Role{Aside: true, Answered: true, Premise: check}}}}
			c.run.recording.noteCall(x)
		}
		ask("always", func(Seat) error { return nil })
		if runs, _ := inst.guest.ReadByte(0); runs == 0 {
			ask("once", func(Seat) error { return nil })
			ask("once, without a check", nil)
		}
		for began, cpu := time.Now(), compile.ProcessorTime(); min(time.Since(began), compile.ProcessorTime()-cpu) < time.Millisecond; {
			runtime.Gosched() // each replay takes at least a millisecond by both clocks
		}
	})
	rigMust(t, err)
	checktest.Equal(t, "the replays: three times eight, and two of each sample from each image", replays, 3*warmRuns+8)
	checktest.Equal(t, "the different seeds", len(seeds), warmRuns)
	checktest.Equal(t, "the preconditions", slices.Collect(maps.Keys(w.preconditions)), []samples.Question{{Target: "once"}})
	checktest.Equal(t, "Premises", w.info.Premises, 1)
	checktest.Equal(t, "what the image keeps", w.warm.snap.kept, map[*capability.Kind]capability.Cloner{k: warmingState("a schema")})
	checktest.Equal(t, "the latest descriptor", w.warm.snap.lastFD, 11)
	if min(w.info.Cold, w.info.Warm) < time.Millisecond {
		t.Errorf("a sample takes %s cold and %s warm, want at least 1ms each", w.info.Cold, w.info.Warm)
	}
}
