package engine_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/startfail"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

func TestCauseOfAFailedStart(t *testing.T) {
	e := newEngine(t, engine.Options{})
	recursion := assemble(section(1, signature(nil, []byte{typeI64}), signature(nil, nil)), section(3, []byte{0}, []byte{1}),
		section(5, []byte{0, 1}), section(7, exported("memory", 2, 0), exported("handle", 0, 0), exported("_initialize", 0, 1)),
		section(10, function(nil, []byte{opI64Const, 0}), function(nil, []byte{opCall, 1})))
	for name, tc := range map[string]struct {
		wasm []byte
		cfg  engine.Config
		want startfail.Cause
	}{
		"a trap":         {wat(t, "init_trap"), engine.Config{}, startfail.Other},
		"an exit":        {wat(t, "init_exit"), engine.Config{}, startfail.Other},
		"endless growth": {wat(t, "init_grow"), engine.Config{Memory: 1 << 20}, startfail.Memory},
		"a loop":         {wat(t, "init_loop"), engine.Config{StartTimeout: 10 * time.Millisecond}, startfail.Timeout},
		"a recursion":    {recursion, engine.Config{CallDepth: 100}, startfail.Limit},
	} {
		if plain && tc.want == startfail.Limit {
			continue // only metered code counts its calls
		}
		err := load(t, e, tc.wasm, tc.cfg).Start(t.Context())
		if _, ok := err.(*engine.StartError); !ok || engine.CauseOf(err) != tc.want {
			t.Errorf("%s: Start() = %v with cause %d, want a *StartError with cause %d", name, err, engine.CauseOf(err), tc.want)
		}
	}
	_, err := e.Load(t.Context(), wat(t, "effects"), engine.Config{Memory: 64 << 10})
	if _, ok := err.(*engine.RefusedError); !ok || engine.CauseOf(err) != startfail.InitialMemory {
		t.Errorf("Load() of 8 pages = %v with cause %d, want a *RefusedError for the initial memory", err, engine.CauseOf(err))
	}
}

func TestClosedModule(t *testing.T) {
	const want = "the handler was unloaded"
	m := load(t, newEngine(t, engine.Options{}), wat(t, "noop"), engine.Config{})
	m.Close()
	if err := m.Start(t.Context()); err == nil || err.Error() != want {
		t.Errorf("Start() = %v, want %q", err, want)
	}
	if _, err := m.TrySamples(t.Context(), nil, false); err == nil || err.Error() != want {
		t.Errorf("TrySamples() = %v, want %q", err, want)
	}
	if r := run(m, ""); r.End.Cause != abi.Load || r.End.Text != want || r.Started.IsZero() {
		t.Errorf("Run() = %+v at %s, want %q and a time", r.End, r.Started, want)
	}
}

// The deadline does not include the start, and the result says how long each of the two took.
func TestResultSeparatesTheStart(t *testing.T) {
	const start = 400 * time.Millisecond
	inBubble(t, "init_slow", engine.Config{Timeout: start / 4}, func(t *testing.T, s *site) {
		if err := s.Start(t.Context()); err != nil {
			t.Fatal(err)
		}
		if got := s.Info().Start; got.Took != start || !got.ReadClock || got.DrewRandom {
			t.Errorf("Info().Start = %+v, want a start of %s that reads only the clock", got, start)
		}
		s.wantLog("every message must start an instance, see docs/handlers/instances.md: " + s.Info().NoImage)
		for range 200 {
			began := time.Now()
			r := run(s.Module, "")
			if r.End.Word() != "success" || r.Starting != start || r.Duration != start || !r.Started.Equal(began) {
				t.Fatalf("Run() = %+v, starting %s of %s from %s; want success, and %s for both from %s",
					r.End, r.Starting, r.Duration, r.Started, start, began)
			}
		}
		want := "it has no image (" + s.Info().NoImage + `); remove that cause, or set instances = "reuse" if messages may share memory`
		if all := s.Troubles(); len(all) != 1 || !all[0].Starting || !strings.Contains(all[0].Cause, want) {
			t.Errorf("Troubles() = %+v, want frequent starts because %s", all, want)
		}
	})
}

// A pool keeps the instances of a burst for idleTime, and one instance for ever.
func TestIdleInstancesAreTrimmed(t *testing.T) {
	inBubble(t, "init_slow", engine.Config{Instances: engine.Reuse}, func(t *testing.T, s *site) {
		var burst sync.WaitGroup
		for range 2 {
			burst.Go(func() { run(s.Module, "") })
		}
		burst.Wait()
		wantIdle := func(after time.Duration, want int) {
			t.Helper()
			time.Sleep(after)
			synctest.Wait()
			if got := engine.Idle(s.Module); got != want {
				t.Errorf("%s later, %d instances are idle, want %d", after, got, want)
			}
		}
		wantIdle(29*time.Second, 2)
		wantIdle(2*time.Second, 1)
		wantIdle(time.Hour, 1)
	})
}

// A run that waits for its turn to start an instance can be stopped, and a stop does not count as starvation.
func TestStopWhileStarting(t *testing.T) {
	inBubble(t, "init_slow", engine.Config{}, func(t *testing.T, s *site) {
		var runs sync.WaitGroup
		for range 1000 {
			runs.Go(func() {
				var c engine.Call
				time.AfterFunc(time.Millisecond, func() { c.Stop(abi.Interrupted) })
				if r := s.Run(&c); r.End.Cause != abi.Interrupted || r.Starved || r.Duration != time.Millisecond {
					t.Errorf("Run() = %+v after %s, starved %t; want an interruption after 1ms, not starved", r.End, r.Duration, r.Starved)
				}
			})
		}
		runs.Wait()
	})
}

func TestMessageThatKeepsStartingAgain(t *testing.T) {
	withWorker(t, engine.Config{Timeout: time.Minute}, func(t *testing.T, s *site) {
		for _, tc := range []struct {
			in   engine.Input
			want bool
		}{
			{engine.Input{Tally: drivers.Tally{Interruptions: 2, Stalls: 1}}, true},
			{engine.Input{Tally: drivers.Tally{Interruptions: 2}}, false},
			{engine.Input{Tally: drivers.Tally{Interruptions: 3}, State: []byte("half")}, false},
		} {
			tc.in.Payload = []byte(" l")
			var running sync.WaitGroup
			running.Go(func() { s.Run(&engine.Call{Input: tc.in}) })
			synctest.Wait()
			all := s.Troubles()
			if got := len(all) > 0 && all[len(all)-1].CutOff; got != tc.want {
				t.Errorf("during a run with %+v and the state %q, Troubles() = %+v, want a cut-off message: %t",
					tc.in.Tally, tc.in.State, all, tc.want)
			}
			running.Wait()
		}
	})
}

func TestCallIsAContext(t *testing.T) {
	var c engine.Call
	if _, ok := c.Deadline(); ok || c.Err() != nil || c.Value("key") != nil {
		t.Errorf("a new Call has a deadline (%t), the error %v or the value %v; want none", ok, c.Err(), c.Value("key"))
	}
	c.Stop(abi.Cancelled)
	<-c.Done()
	if !errors.Is(c.Err(), context.Canceled) {
		t.Errorf("after Stop, Err() = %v, want context.Canceled", c.Err())
	}
}

func TestLimitsFor(t *testing.T) {
	const mib = 1 << 20
	for _, tc := range []struct {
		cfg   engine.Config
		start *engine.StartInfo
		want  []string
	}{
		{engine.Config{}, nil, nil},
		{engine.Config{}, &engine.StartInfo{Memory: 48 * mib, Took: 15 * time.Second}, nil},
		{engine.Config{}, &engine.StartInfo{Memory: 49 * mib}, []string{`memory = "128MiB"`}},
		{engine.Config{}, &engine.StartInfo{Memory: 4000 * mib}, []string{`memory = "4GiB"`}},
		{engine.Config{}, &engine.StartInfo{Took: 16 * time.Second}, []string{`start_timeout = "50s"`}},
		{engine.Config{Memory: 768 << 10}, nil, []string{`memory = "64MiB"`}}, // the module declares 512 KiB
	} {
		if got := engine.LimitsFor(wat(t, "effects"), tc.cfg, tc.start); !slices.Equal(got, tc.want) {
			t.Errorf("LimitsFor(memory %d, %+v) = %q, want %q", tc.cfg.Memory, tc.start, got, tc.want)
		}
	}
	large := assemble(section(1, signature(nil, nil)), section(3, []byte{0}), section(10, function(nil, many(2*mib, 1))))
	want := []string{`compile_memory = "2560MiB"`, `compile_time = "40s"`}
	if got := engine.LimitsFor(large, engine.Config{CompileTime: time.Second}, nil); !slices.Equal(got, want) {
		t.Errorf("LimitsFor(a function of 2 MiB) = %q, want %q", got, want)
	}
}

func TestNeeds(t *testing.T) {
	for _, tc := range []struct {
		imports      []string
		wasm, script string
		want         []string
	}{
		{imports: []string{"guesthand_v1.payload_read"}, wasm: "kv_get"},
		{imports: []string{"guesthand_v1.kv_get"}, want: []string{"kv"}},
		{imports: []string{"guesthand_v1.call_start"}, wasm: "kv_get", want: []string{"kv"}},
		{imports: []string{"extism:host/env.http_request"}, want: []string{"http"}},
		{imports: []string{"guesthand_v1.kv_get"}, script: "kv_get"},
		{script: "call('kv_get')", want: []string{"kv"}},
		{script: `extensions: ["sql"], protocol = new Redis()`},
		{script: `guesthand.call("sql"); new Redis(url)`, want: []string{"sql", "tcp"}},
		{imports: []string{"guesthand_v1.call_start"}, wasm: "runtime.goexit database/sql"},
		{imports: []string{"guesthand_v1.call_start"}, wasm: "runtime.goexit sql_send", want: []string{"sql"}},
		{script: "guesthand.kv.get()", want: []string{"kv"}},
	} {
		var script []byte
		if tc.script != "" {
			script = []byte(tc.script)
		}
		if got := engine.Needs(tc.imports, []byte(tc.wasm), script); !slices.Equal(got, tc.want) {
			t.Errorf("Needs(%q, %q, %q) = %q, want %q", tc.imports, tc.wasm, tc.script, got, tc.want)
		}
	}
	if all := engine.Capabilities(); len(all["kv"]) == 0 || len(all["http"]) == 0 {
		t.Errorf("Capabilities() = %v, want errors for kv and http", all)
	}
}

func TestSecondStartChangesNothing(t *testing.T) {
	m := started(t, newEngine(t, engine.Options{}), wat(t, "counter"), engine.Config{Instances: engine.Reuse})
	first := m.Info().Start
	run(m, "")
	if err := m.Start(t.Context()); err != nil || m.Info().Start != first {
		t.Errorf("the second Start() = %v with %+v, want nil and the first start", err, m.Info().Start)
	}
	if got := string(run(m, "").Output); got != "2" {
		t.Errorf("the instance counts %s runs, want 2", got)
	}
	if got := m.Config(); got.Instances != engine.Reuse || got.Recycle != 10000 {
		t.Errorf("Config() = %+v, want reuse and the default for Recycle", got)
	}
}
