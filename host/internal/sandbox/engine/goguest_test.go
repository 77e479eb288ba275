package engine_test

import (
	"log/slog"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/base/programtest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// goGuest builds a guest in testdata/goguest with the Go version that runs the tests.
func goGuest(t testing.TB, name string) []byte {
	t.Helper()
	var flags []string
	if name != "command" {
		flags = append(flags, programtest.Library)
	}
	wasm, err := programtest.Guest(filepath.Join("testdata", "goguest", name), flags...)
	if err != nil {
		t.Fatal(err)
	}
	return wasm
}

func TestGoNative(t *testing.T) {
	e := cachingEngine(t, engine.Options{})
	cfg := engine.Config{Job: "go", Timeout: time.Minute}
	m := load(t, e, goGuest(t, "native"), cfg)
	if err := m.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	if info := m.Info(); info.Instances != engine.Fresh || (info.Image != nil) != images() || info.Metered == plain {
		t.Errorf("Info() has the instances %s (%s) and the note %q, want fresh and metered instances with an image", info.Instances, info.InstancesWhy, info.Note)
	}
	cfg.Timeout = 300 * time.Millisecond
	hasty := load(t, e, goGuest(t, "native"), cfg)
	if err := hasty.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	tests := []struct {
		payload string
		cause   abi.Cause
		text    string
	}{
		{"hello", abi.Returned, ""},
		{"nap", abi.Returned, ""},
		{"panic", abi.Trap, "panic: boom at main.handle (main.go:"},
		{"nil", abi.Trap, "panic: runtime error: invalid memory address or nil pointer dereference"},
		{"recurse", abi.Limit, "call depth of 10000 exceeded"},
		{"hog", abi.Memory, "memory limit of 64 MiB reached (memory): fatal error: out of memory"},
		{"block", abi.Trap, "fatal error: all goroutines are asleep - deadlock!"},
		{"loop", abi.Timeout, "deadline of 300ms exceeded"},
		{"sleep", abi.Timeout, "deadline of 300ms exceeded"},
		{"churn", abi.Timeout, "deadline of 300ms exceeded"},
	}
	for _, tt := range tests {
		t.Run(tt.payload, func(t *testing.T) {
			if plain && countersOnly[tt.payload] {
				t.Skip("only injected counters are up to it")
			}
			m := m
			if tt.cause == abi.Timeout {
				m = hasty
			}
			r := run(m, tt.payload)
			if r.End.Cause != tt.cause || !strings.HasPrefix(r.End.Text, tt.text) {
				t.Errorf("got  %s %q\nwant %s %q", r.End.Cause, r.End.Text, tt.cause, tt.text)
			}
			if tt.cause == abi.Timeout && r.Duration-r.Starting > cfg.Timeout+late {
				t.Errorf("took %s", r.Duration)
			}
			if r := run(m, "again"); string(r.Output) != "AGAIN" {
				t.Errorf("the next run: %+v", r.End)
			}
		})
	}
}

// Messages that begin with the same memory image get different random numbers from Go.
func TestGoRandomDiffers(t *testing.T) {
	m := started(t, cachingEngine(t, engine.Options{}), goGuest(t, "native"), engine.Config{Timeout: time.Minute})
	messages := 1000
	if !images() {
		messages = 20 // each of them starts an instance
	}
	seen := map[string]int{}
	for range messages {
		for line := range strings.Lines(string(run(m, "dice").Output)) {
			seen[line]++
		}
	}
	orders := 0 // iteration orders of a map that is part of the image; there are only a few
	for line, times := range seen {
		if strings.HasPrefix(line, "early map ") {
			orders++
		} else if times > 1 {
			t.Errorf("in %d messages: %s", times, line)
		}
	}
	if lines := len(seen) - orders; lines != 6*messages || orders < 8 {
		t.Errorf("%d different lines and %d orders of %d messages", lines, orders, messages)
	}
}

// A crash of a Go program is kept with its stack. The host's log has the stack at debug level only.
func TestGoCrashIsKept(t *testing.T) {
	m := started(t, cachingEngine(t, engine.Options{}), goGuest(t, "native"), engine.Config{Timeout: time.Minute})
	var log records
	r := m.Run(&engine.Call{Input: engine.Input{Payload: []byte("nil"), Logger: slog.New(&log)}})
	const panicked = "INFO panic: runtime error: invalid memory address or nil pointer dereference\n"
	if !strings.HasPrefix(r.Log, panicked) || !strings.Contains(r.Log, "\n  at main.handle (main.go:") || strings.Contains(r.Log, "runtime.") {
		t.Errorf("log %q", r.Log)
	}
	traced := false
	for _, line := range log.take() {
		isTrace := strings.Contains(line.Message, "goroutine ") || strings.HasPrefix(line.Message, "\t")
		traced = traced || isTrace
		if isTrace && line.Level != slog.LevelDebug {
			t.Errorf("a line of the stack trace has the level %s, want DEBUG: %q", line.Level, line.Message)
		}
	}
	if !traced {
		t.Error("the log has no stack")
	}
	if r := run(m, "again"); r.Log != "" {
		t.Errorf("a success has the log %q", r.Log)
	}
}

func TestGoCommand(t *testing.T) {
	e := cachingEngine(t, engine.Options{})
	m := load(t, e, goGuest(t, "command"), engine.Config{Job: "go", Timeout: time.Minute})
	tests := []struct {
		payload string
		cause   abi.Cause
		word    string
		text    string
		output  string
	}{
		{"hello", abi.Returned, "success", "", "go HELLO"},
		{"panic", abi.Returned, "retry", "panic: boom at main.main (main.go:", ""},
		{"hog", abi.Memory, "retry", "memory limit of 64 MiB reached (memory): fatal error: out of memory", ""},
		{"flood", abi.Limit, "retry", "result limit of 1 MiB exceeded", ""},
		{"later", abi.Returned, "delay", "not yet", ""},
		{"files", abi.Returned, "success", "", "readdirent /: Permission denied"},
	}
	for _, tt := range tests {
		t.Run(tt.payload, func(t *testing.T) {
			r := run(m, tt.payload)
			if r.End.Cause != tt.cause || r.End.Word() != tt.word || !strings.HasPrefix(r.End.Text, tt.text) {
				t.Errorf("Run() = %+v, want %s, %s and %q", r.End, tt.cause, tt.word, tt.text)
			}
			if r.End.Cause == abi.Returned && !strings.HasPrefix(string(r.Output), tt.output) {
				t.Errorf("output %q", r.Output)
			}
		})
	}
	if a, b := run(m, "random"), run(m, "random"); string(a.Output) == string(b.Output) {
		t.Errorf("two runs got the same random number: %s", a.Output)
	}
}

// While guests compute on every processor, the rest of the process continues, and garbage is collected.
// Compiled guest code cannot be preempted, so without yields the first garbage collection would stop
// everything.
func TestLiveness(t *testing.T) {
	e := cachingEngine(t, engine.Options{})
	const timeout = 500 * time.Millisecond
	hazard := load(t, e, wat(t, "hazard"), engine.Config{Timeout: timeout})
	gone := load(t, e, goGuest(t, "native"), engine.Config{Timeout: timeout})
	for _, tt := range []struct {
		m       *engine.Module
		payload string
	}{{hazard, "l"}, {hazard, "f"}, {hazard, "c"}, {gone, "churn"}} {
		if plain && (tt.payload == "f" || tt.payload == "c") {
			continue // calls without loops: only injected counters end them
		}
		var ended atomic.Int32
		guests := runtime.GOMAXPROCS(0)
		for range guests {
			go func() { run(tt.m, tt.payload); ended.Add(1) }()
		}
		worst, last := time.Duration(0), time.Now()
		var garbage []byte
		for ended.Load() < int32(guests) {
			time.Sleep(time.Millisecond)
			garbage = make([]byte, 1<<20)
			runtime.GC()
			worst = max(worst, time.Since(last))
			last = time.Now()
		}
		runtime.KeepAlive(garbage)
		if worst > 5*time.Second {
			t.Errorf("%s: the process was blocked for %s", tt.payload, worst)
		}
	}
}
