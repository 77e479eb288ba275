package plugindir

import (
	"errors"
	"log/slog"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

func TestWhichModulesAreDropped(t *testing.T) {
	wasm, err := os.ReadFile("testdata/version.wasm")
	if err != nil {
		t.Fatal(err)
	}
	handlers := map[string]struct {
		unused, cost    time.Duration
		running, worker bool
	}{
		"cheap":   {unused: 10 * time.Second, cost: 5 * time.Millisecond},
		"costly":  {unused: 20 * time.Minute, cost: 5 * time.Second},
		"old":     {unused: 2 * time.Minute, cost: 5 * time.Millisecond},
		"recent":  {unused: 100 * time.Millisecond, cost: 5 * time.Millisecond},
		"running": {unused: time.Hour, running: true},
		"woken":   {unused: -time.Second},
		"worker":  {unused: time.Hour, worker: true},
	}
	for _, tt := range []struct {
		loaded int
		memory uint64
		want   string
	}{
		{loaded: 7, want: "cheap costly old recent running woken worker"}, // not crowded
		{loaded: 6, want: "cheap costly recent running woken worker"},
		{loaded: 5, want: "costly recent running woken worker"},
		{loaded: 4, want: "recent running woken worker"},
		{loaded: 1, want: "running woken worker"},
		{loaded: 6, memory: 1 << 20, want: "costly recent running woken worker"},
	} {
		quiet := slog.New(slog.DiscardHandler)
		e, err := engine.New(engine.Options{Logger: quiet, Memory: tt.memory})
		if err != nil {
			t.Fatal(err)
		}
		c, now := config.Defaults(), time.Now()
		c.Loaded = tt.loaded
		d := newDirectory(Options{Engine: e, Config: func() *config.Config { return c }, OnDemand: true, Logger: quiet})
		for name, h := range handlers {
			v, err := d.start(t.Context(), wasm, "", config.Handler{Job: name}, engine.Config{StartTimeout: time.Minute})
			if err != nil {
				t.Fatal(err)
			}
			v.facts.Cost = h.cost
			if h.worker {
				v.facts.Instances = engine.Worker
			}
			d.jobs[name] = &job{name: name}
			d.serveLocked(d.jobs[name], &Plugin{version: v})
			d.jobs[name].serving.Use(now.Add(-h.unused))
		}
		running, _ := d.Acquire("running")
		d.dropUnused(now)
		d.dropUnused(now)
		if got := strings.Join(slices.Sorted(maps.Keys(d.loaded)), " "); got != tt.want {
			t.Errorf("with loaded = %d and memory %d: %s stay, want %s", tt.loaded, tt.memory, got, tt.want)
		}
		running.Release()
		d.Close()
		if err := e.Close(t.Context()); err != nil {
			t.Error(err)
		}
	}
}

func TestPauseGrowsWithTheProcessorTime(t *testing.T) {
	loops := &retriedError{cause: &costlyError{errors.New("start"), 30 * time.Second}, reason: errSlowStart}
	for failures, want := range map[int]time.Duration{0: 4 * time.Minute, 1: 8 * time.Minute, 100: 256 * time.Minute} {
		if got := backOff(slowStartPause, loops, failures); got != want {
			t.Errorf("after %d earlier failures: %v, want %v", failures, got, want)
		}
	}
}

// The time comes from the engine, so that a start which loops waits longer than one that a busy machine has held up.
func TestFailedStartHasItsProcessorTime(t *testing.T) {
	wasm, err := os.ReadFile("../../sandbox/engine/testdata/init_loop.wasm")
	if err != nil {
		t.Fatal(err)
	}
	e, err := engine.New(engine.Options{Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	d := newDirectory(Options{Engine: e})
	_, err = d.start(t.Context(), wasm, "", config.Handler{}, engine.Config{StartTimeout: 300 * time.Millisecond})
	if pause := backOff(0, err, 0); pause == 0 || !errors.Is(err, errSlowStart) {
		t.Errorf("after %v, the pause is %v; want a slow start, and a pause", err, pause)
	}
	if err := e.Close(t.Context()); err != nil {
		t.Error(err)
	}
}
