package engine

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tetratelabs/wazero/api"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/check"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/compile"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/draws"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/gorandom"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
	"github.com/guesthand/guesthand/host/internal/sandbox/instance/kind"
)

func TestImagesDescribeTheFirstSnapshot(t *testing.T) {
	for instances, why := range map[Instances]string{Fresh: "the memory is restored after each message", Reuse: kindNamed(Reuse).Why} {
		r := newModuleRig(t, "warming", Config{Instances: instances}).started()
		img := r.images.current().image
		if err := img.Unshared(); err != nil {
			why += "; each instance has a copy of the image (" + err.Error() + ")"
		}
		checktest.Equal(t, "InstancesWhy", r.Info().InstancesWhy, why)
		checktest.Equal(t, "Image", r.Info().Image, &ImageInfo{Size: pageSize, Kept: img.Cost()})
		checktest.Equal(t, "the memory of images", r.imageBytes(), img.Cost())
		checktest.Equal(t, "Reseeds()", r.Reseeds(), true)
		r.pool.closeAllIdle()
		start := r.Info().Start
		checktest.Equal(t, "whether a second Start keeps the first", r.started().Info().Start == start, true)
		checktest.Equal(t, "the users", Running(r.Module), 0)
	}
	r := newModuleRig(t, "init_random", Config{RandomAtStart: []string{draws.Unnamed}}).started()
	checktest.Equal(t, "Reseeds() and DrewRandom", []bool{r.Reseeds(), r.Info().Start.DrewRandom}, []bool{true, true})
	r = newModuleRig(t, "init_random", Config{Durable: true})
	c := r.call(Input{})
	c.run.start.draws = newDrawTracker(t.Context(), r.Module)
	c.run.start.draws.Draws = []draws.Draw{{}}
	r.images.takeFirst(c, r.instance())
	checktest.Equal(t, "whether NoImage names the random numbers", strings.HasPrefix(r.Info().NoImage, "it draws random numbers"), true)
}

func TestImagesReportThatThereIsNone(t *testing.T) {
	r := newModuleRig(t, "noop", Config{})
	r.images.reportNoImage(errors.New("a reason"), slowStart-1, false)
	r.wantLog()
	r.images.reportNoImage(errors.New("a reason"), slowStart, false)
	r.wantLog("every message must start an instance, see docs/handlers/instances.md job=rig")
	checktest.Equal(t, "InstancesWhy", r.Info().InstancesWhy, "every message starts an instance, which takes 1ms: a reason")

	r = newModuleRig(t, "noop", Config{Durable: true})
	r.images.reportNoImage(errors.New("a draw"), 0, true)
	r.wantLog("every message must start an instance")
	checktest.Equal(t, "SlowStart", r.SlowStart(), "every message starts an instance, which takes 0s: a draw")

	r = newModuleRig(t, "noop", Config{Instances: Reuse})
	r.images.reportNoImage(errors.New("a reason"), slowStart, false)
	r.wantLog("each reused instance starts for itself, see docs/handlers/random-numbers.md job=rig reason=a reason")
	checktest.Equal(t, "InstancesWhy", r.Info().InstancesWhy, kindNamed(Reuse).Why+"; each instance starts for itself: a reason")
	checktest.Equal(t, "NoImage", r.Info().NoImage, "")
}

func TestImagesCheckPreconditionsWhenDue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newModuleRig(t, "warming", Config{}).started()
		cold := r.images.current()
		inst := r.fromImage()
		warm, err := takeSnapshot(inst, cold.start, cold.taken)
		rigMust(t, err)
		var answer error
		checks := 0
		before := new(WarmInfo)
		r.report.info.Warm = before
		r.images.addWarm(warm, []capability.Premise{func(Seat) error { return answer }, func(Seat) error { checks++; return nil }})
		r.images.preconditions.Load().due.Store(nanotime()) // the fake clock is behind the real one
		confirm := func(after time.Duration, want *snapshot, wantChecks int) {
			t.Helper()
			time.Sleep(after)
			r.images.confirmPreconditions(struct{ Seat }{})
			checktest.Equal(t, "the right snapshot, the checks, the idle instances", []any{r.images.current() == want, checks, Idle(r.Module)}, []any{true, wantChecks, 0})
		}
		idle, _ := rigInstance()
		rigPut(r.Module, idle)
		confirm(0, warm, 1)
		answer = errors.New("the schema has changed")
		confirm(confirmEvery-1, warm, 1)
		confirm(1, cold, 1)
		checktest.Equal(t, "the description that an earlier caller has got", before.Refused, "")
		checktest.Equal(t, "the memory of images", r.imageBytes(), cold.image.Cost()+warm.image.Cost())
	})
}

func TestReporterWarnsSparingly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newModuleRig(t, "noop", Config{})
		for _, why := range []string{"a", "b", "c"} {
			r.report.instanceReplaced(why)
			r.report.warnOnce("once", "why", why)
			time.Sleep(replacedEvery / 2)
		}
		const replaced = "an instance is replaced, see docs/handlers/instances.md job=rig reason="
		r.wantLog(replaced+"a", "once job=rig why=a", replaced+"c")
	})
}

func TestModuleAdvisesOnlyInstancesThatCanRun(t *testing.T) {
	for _, tc := range []struct {
		guest string
		cfg   Config
		want  Instances
	}{
		{"noop", Config{}, Reuse}, {"noop", Config{Instances: Reuse}, ""}, {"base", Config{Instances: Reuse}, Worker},
		{"base", Config{Instances: Worker}, ""}, {"noop", Config{Origin: NewOrigin()}, ""}, {"command", Config{}, ""},
	} {
		r := newModuleRig(t, tc.guest, tc.cfg)
		for range 200 {
			r.report.troubles.Starts.Ran(time.Second, 0, false)
		}
		all := r.Troubles()
		if len(all) != 1 {
			t.Fatalf("%s with %q: Troubles() = %+v, want one", tc.guest, tc.cfg.Instances, all)
		}
		_, advised, _ := strings.Cut(all[0].Cause, `set instances = "`)
		if advised, _, _ = strings.Cut(advised, `"`); Instances(advised) != tc.want {
			t.Errorf("%s with %q: the cause is %q, want it to advise %q", tc.guest, tc.cfg.Instances, all[0].Cause, tc.want)
		}
	}
}

func TestModuleGivesUpItsCode(t *testing.T) {
	r := newModuleRig(t, "noop", Config{})
	r.Close()
	AwaitRelease(r.Module)
	checktest.Equal(t, "the loaded modules", len(r.engine.loaded()), 0)
	codes := reflect.ValueOf(r.engine.codes).Elem().FieldByName("codes")
	checktest.Equal(t, "the compiled modules", codes.Len(), 0)

	r.engine.closed = true // as if Close had begun during the compilation
	_, err := r.engine.Load(t.Context(), rigWasm(t, "noop"), Config{})
	checktest.Equal(t, "Load() during Close", err, ErrClosed)
	checktest.Equal(t, "the loaded and the compiled modules", len(r.engine.loaded())+codes.Len(), 0)

	r.engine.closed = false
	rigMust(t, r.engine.Close(t.Context()))
	checktest.Equal(t, "closed", r.engine.closed, true)
	checktest.Equal(t, "whether the compilers are closed", reflect.ValueOf(r.engine.compilers).Elem().FieldByName("closed").Bool(), true)
	_, err = loadCode(t.Context(), r.engine, &check.Module{Core: rigWasm(t, "noop")}, compile.Settings{CallDepth: 100})
	checktest.Equal(t, "loading code after Close", err, ErrClosed)
}

func TestEngineDescribesAModule(t *testing.T) {
	r := newModuleRig(t, "program", Config{})
	r.wantLog("plugin may not do what its author intends job=rig warning=messages run the main function only")
	e := r.engine
	_, inner := e.codes.Metered.Imports[rewrite.InnerImports]
	checktest.Equal(t, "whether guests may import the functions of inner modules", inner, false)

	// This module has only a memory of 1025 to 1026 pages, and a function handle.
	const large = "\x00asm\x01\x00\x00\x00\x01\x05\x01\x60\x00\x01\x7e\x03\x02\x01\x00\x05\x06\x01\x01\x81\x08\x82\x08" +
		"\x07\x13\x02\x06memory\x02\x00\x06handle\x00\x00\x0a\x06\x01\x04\x00\x42\x00\x0b"
	info, err := e.Inspect([]byte(large))
	rigMust(t, err)
	checktest.Equal(t, "the limits of the memory", []uint64{info.MinMemory, info.MaxMemory}, []uint64{1025 * pageSize, 1026 * pageSize})
	checktest.Equal(t, "whether "+info.Warning+" names the default", strings.Contains(info.Warning, "the limit is 64 MiB by default"), true)
	info, err = e.Inspect([]byte(strings.Replace(large, "\x81\x08", "\x80\x08", 1)))
	checktest.Equal(t, "Warning and Metered at the default limit", []any{info.Warning, info.Metered, err}, []any{"", true, nil})

	p := newModuleRigOf(t, []byte(large), Config{Memory: 1 << 30}).program
	checktest.Equal(t, "maxMemory()", []uint64{p.maxMemory(pageSize), p.maxMemory(1 << 30)}, []uint64{pageSize, 1026 * pageSize})

	e.codes.Read = func([]byte) (*rewrite.Module, error) { return nil, errors.New("damaged") }
	_, err = e.Inspect([]byte(large))
	_, isRefusal := errors.AsType[*RefusedError](err)
	checktest.Equal(t, "whether Inspect() refuses a damaged module", isRefusal, true)
	NotUnderstood(e)
	info, _ = e.Inspect([]byte(large))
	m, err := e.Load(t.Context(), []byte(large), Config{Memory: 1 << 30})
	rigMust(t, err)
	checktest.Equal(t, "both notes", []string{info.Note, m.Info().Note}, []string{rewrite.ErrUnknown.Error(), rewrite.ErrUnknown.Error()})
}

func TestEngineOptions(t *testing.T) {
	for _, profile := range []bool{false, true} {
		e, err := New(Options{Profile: profile, OtherCacheDir: "other"})
		rigMust(t, err)
		checktest.Equal(t, "whether the logger is the default", e.logger == slog.Default(), true)
		checktest.Equal(t, "the other cache", e.codes.Cache.Other, "other")
		listener := reflect.ValueOf(e.codes).Elem().FieldByName("host").FieldByName("Listener")
		checktest.Equal(t, "whether host functions have a listener", !listener.IsZero(), profile)
		rigMust(t, e.Close(t.Context()))
	}
}

func TestLimitsAreAddedToARefusal(t *testing.T) {
	wasm := rigWasm(t, "effects")
	low := Config{Memory: pageSize}
	checktest.Equal(t, "a refusal", withLimits(&RefusedError{Reason: "no"}, wasm, low).Error(), `no (it needs memory = "64MiB")`)
	checktest.Equal(t, "a refusal within the limits", withLimits(&RefusedError{Reason: "no"}, wasm, Config{}).Error(), "no")
	checktest.Equal(t, "another error", withLimits(context.Canceled, wasm, low), context.Canceled)
	checktest.Equal(t, "LimitsFor() of no module", LimitsFor([]byte("text"), low, nil), nil)
	checktest.Equal(t, "LimitsFor() of a module without a memory", LimitsFor([]byte("\x00asm\x01\x00\x00\x00"), low, nil), nil)
	checktest.Equal(t, "roundUp()", []uint64{roundUp[uint64](10, 10), roundUp[uint64](11, 10)}, []uint64{10, 20})
	large := make([]byte, 64<<20+1)
	checktest.Equal(t, "LimitsFor() of a large file", LimitsFor(large, Config{CompileMemory: 512 << 20}, new(StartInfo)), []string{`compile_memory = "1GiB"`})
	checktest.Equal(t, "LimitsFor() of a file that fits", LimitsFor(large[1:], Config{CompileMemory: 512 << 20}, new(StartInfo)), nil)
}

func TestKindsThatAModuleExpects(t *testing.T) {
	for i, tc := range []struct {
		module check.Module
		cfg    Config
		want   Instances
	}{
		{check.Module{OldScript: true}, Config{}, Reuse},
		{check.Module{OldScript: true}, Config{Instances: Fresh}, Fresh},
		{check.Module{OldScript: true}, Config{Origin: NewOrigin()}, Fresh},
		{check.Module{Dialect: check.Command}, Config{Instances: Reuse}, Fresh},
		{check.Module{Entry: check.StartExport}, Config{Instances: Reuse}, Fresh},
		{check.Module{}, Config{}, Fresh},
		{check.Module{}, Config{Instances: Reuse}, Reuse},
	} {
		if got, _ := expectedInstances(&tc.module, tc.cfg); got != tc.want {
			t.Errorf("case %d: expectedInstances() = %s, want %s", i, got, tc.want)
		}
	}
}

func TestRandomnessWarnsOfAnUnknownGo(t *testing.T) {
	r := newModuleRig(t, "noop", Config{})
	new(randomness).warn(r.Module)
	r.wantLog()
	(&randomness{runtime: new(gorandom.Generators)}).warn(r.Module)
	r.wantLog("this version of Go is unknown to the host")
}

func TestRandomnessOfOtherGuestsThanGo(t *testing.T) {
	const unseen, clock = "the host cannot see", "it reads the clock"
	unnamed := []string{draws.Unnamed}
	seed := draws.Log{Draws: []draws.Draw{{Bytes: bytes.Repeat([]byte{1}, len(gorandom.Seed{}))}}}
	for i, tc := range []struct {
		cfg   Config
		start startReads
		log   draws.Log
		cold  *randomness
		want  string
	}{
		{log: draws.Log{Overflow: true}, want: "it draws random numbers over 0 times"},
		{start: startReads{timeOrSeed: true}},
		{start: startReads{clock: true}, want: clock},
		{cfg: Config{Instances: Reuse}},
		{cfg: Config{Instances: Reuse}, start: startReads{clock: true}, want: unseen},
		{cfg: Config{Instances: Reuse}, start: startReads{timeOrSeed: true}, want: unseen},
		{cfg: Config{Instances: Reuse}, start: startReads{timeOrSeed: true, reportsUse: true}},
		{cfg: Config{Instances: Reuse, RandomAtStart: unnamed}, start: startReads{timeOrSeed: true}},
		{log: seed, want: "it draws random numbers while starting"},
		{log: seed, cfg: Config{RandomAtStart: unnamed}},
		{log: seed, cfg: Config{RandomAtStart: unnamed}, cold: new(randomness), want: gorandom.ErrNotGo.Error()},
	} {
		tc.log.Times = make([]draws.Time, 1)
		tc.start.draws = &drawTracker{Log: &tc.log, cold: tc.cold, controlStart: func(*draws.Log, func([]byte)) error { return nil }}
		inst := &instance{m: &Module{cfg: tc.cfg, kind: kindNamed(tc.cfg.Instances)}}
		found, err := findRandomness(inst, tc.start, make([]byte, pageSize))
		if got := rigErrorText(err); !strings.HasPrefix(got, tc.want) || (got == "") != (tc.want == "") {
			t.Errorf("case %d: findRandomness() = %v, want %q", i, err, tc.want)
		}
		if err == nil {
			checktest.Equal(t, "startedPerMessage", found.startedPerMessage, len(tc.log.Draws) > 0)
		}
		checktest.Equal(t, "the times that the log keeps", tc.log.Times, nil)
	}
}

func TestRandomnessControlStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for guest, want := range map[string]string{
			"warming":    "",
			"init_trap":  "a start with other random numbers has failed: an instance cannot start: trap: unreachable in _initialize",
			"init_sleep": errSlowControlStart.Error(),
		} {
			r := newModuleRig(t, guest, Config{})
			var started *instance
			r.kind = new(*r.kind)
			newLifecycle := r.kind.New
			r.kind.New = func(i kind.Instance) kind.Lifecycle {
				started = i.(*instance)
				return newLifecycle(i)
			}
			d := newDrawTracker(t.Context(), r.Module)
			seen := false
			err := d.controlStart(new(draws.Log), func(memory []byte) { seen = len(memory) == pageSize })
			checktest.Equal(t, "controlStart()", rigErrorText(err), want)
			checktest.Equal(t, "seen, closed", []bool{seen, started.mod == nil}, []bool{want == "", true})
			checktest.Equal(t, "missesImage()", d.missesImage(&Config{Durable: true}), guest == "init_sleep")
			checktest.Equal(t, "missesImage() of other handlers", d.missesImage(new(Config)), false)
		}
	})
}

func TestProgramCopiesTheTopOfTheStack(t *testing.T) {
	r := newModuleRig(t, "warming", Config{})
	inst := r.instance()
	stack := r.program.goStack(inst.mod)
	pointer := inst.mod.ExportedGlobal(r.program.code.Globals[0]).(api.MutableGlobal)
	for at, size := range map[uint64]int{8: 4 << 10, pageSize - 1: 1, pageSize + 1: 0} {
		pointer.Set(at)
		checktest.Equal(t, "the size of the copy", len(stack()), size)
	}
	checktest.Equal(t, "the stack without globals", (&program{code: new(compile.Code)}).goStack(inst.mod)(), nil)
}
