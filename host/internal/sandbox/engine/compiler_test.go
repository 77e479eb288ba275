package engine_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// beCompiler is the environment variable that makes the test binary a compiler process.
const beCompiler = "GUESTHAND_TEST_BE_COMPILER"

func compiler() *exec.Cmd {
	c := exec.Command(os.Args[0])
	c.Env = append(os.Environ(), beCompiler+"=1")
	return c
}

// The compiler process leaves the code in the cache, and nothing else.
func TestCompilerProcess(t *testing.T) {
	dir := t.TempDir()
	e := newEngine(t, engine.Options{CacheDir: dir, Compiler: compiler})
	healthy(t, e)
	entries := engine.CacheEntries(e)
	if len(entries) == 0 {
		t.Skip("no compiler on this platform")
	}
	before, err := os.Stat(entries[0])
	if err != nil {
		t.Fatal(err)
	}
	if err := e.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	if left, err := filepath.Glob(filepath.Join(dir, "new-*")); len(left) > 0 || err != nil {
		t.Errorf("left in the cache: %v, %v", left, err)
	}
	again := newEngine(t, engine.Options{CacheDir: dir, Compiler: func() *exec.Cmd {
		t.Error("compiled again")
		return compiler()
	}})
	healthy(t, again)
	if after, err := os.Stat(entries[0]); err != nil || !os.SameFile(before, after) {
		t.Errorf("the compiled code was replaced: %v", err)
	}
}

// A version that differs only in constants is not compiled, so that it serves sooner.
func TestOnlyConstantsChanged(t *testing.T) {
	e := newEngine(t, engine.Options{CacheDir: t.TempDir(), Compiler: compiler})
	old := wat(t, "hazard")
	changed := bytes.Replace(old, []byte("out of patience"), []byte("out of luck    "), 1)
	var compiled os.FileInfo
	for _, tt := range []struct {
		wasm []byte
		want string
	}{{old, "out of patience"}, {changed, "out of luck    "}} {
		if r := run(load(t, e, tt.wasm, engine.Config{}), "E"); r.End.Text != tt.want {
			t.Errorf("%+v, want %s", r.End, tt.want)
		}
		entries := engine.CacheEntries(e)
		if len(entries) == 0 {
			t.Skip("no compiler on this platform")
		}
		now, err := os.Stat(entries[0])
		if err != nil || len(entries) > 1 || compiled != nil && !os.SameFile(now, compiled) {
			t.Errorf("compiled again: %v, %v", entries, err)
		}
		compiled = now
	}
}

// A module that exceeded a limit is refused without another try, until the limit is raised.
func TestRefusalIsKept(t *testing.T) {
	dir := t.TempDir()
	started := 0
	count := func() *exec.Cmd {
		started++
		return compiler()
	}
	wasm := bomb(nil, nil, function([][]byte{locals(1, typeI32)}, many(120_000, opLocalGet, 0, opBrIf, 0)))
	for i, tt := range []struct {
		time    time.Duration
		started int
	}{{100 * time.Millisecond, 2}, {100 * time.Millisecond, 2}, {200 * time.Millisecond, 4}} { // optimized, and not
		e := newEngine(t, engine.Options{CacheDir: dir, Compiler: count})
		_, err := e.Load(t.Context(), wasm, engine.Config{CompileTime: tt.time})
		want := "compiling it takes more than " + tt.time.String() + " of processor time"
		if err == nil || !strings.Contains(err.Error(), want) || started != tt.started {
			t.Errorf("load %d: %v after %d processes, want %q after %d", i, err, started, want, tt.started)
		}
	}
}

// Without a cache directory, another process compiles the module first, under limits. Then this process
// compiles it again.
func TestCompilerProcessWithoutCache(t *testing.T) {
	e := newEngine(t, engine.Options{Compiler: compiler})
	healthy(t, e)
	wasm := bomb(nil, nil, function([][]byte{locals(1, typeI32)}, many(120_000, opLocalGet, 0, opBrIf, 0)))
	if _, err := e.Load(t.Context(), wasm, engine.Config{CompileTime: 100 * time.Millisecond}); err == nil {
		t.Error("a module that takes too much was loaded")
	}
}

// A compiler process that was killed while it was idle is replaced.
func TestCompilerProcessIsReplaced(t *testing.T) {
	var last *exec.Cmd
	e := newEngine(t, engine.Options{CacheDir: t.TempDir(), Compiler: func() *exec.Cmd {
		last = compiler()
		return last
	}})
	load(t, e, wat(t, "echo"), engine.Config{})
	first := last
	if err := first.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	load(t, e, wat(t, "hazard"), engine.Config{})
	if last == first {
		t.Error("the process that was killed is still used")
	}
}

// If the compiler process cannot be started, this process compiles. A load that is cancelled ends its process.
func TestCompilerProcessFails(t *testing.T) {
	healthy(t, newEngine(t, engine.Options{CacheDir: t.TempDir(), Compiler: func() *exec.Cmd { return exec.Command("/nowhere") }}))

	e := newEngine(t, engine.Options{CacheDir: t.TempDir(), Compiler: compiler})
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	wasm := bomb(nil, nil, function([][]byte{locals(1, typeI32)}, many(120_000, opLocalGet, 0, opBrIf, 0)))
	if _, err := e.Load(ctx, wasm, engine.Config{CompileTime: time.Hour}); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("a load that was cancelled: %v", err)
	}
	healthy(t, e)
}

// If the compiler process is killed while it works, for example because memory is short, the module may be
// tried again.
func TestCompilerProcessIsKilled(t *testing.T) {
	e := newEngine(t, engine.Options{CacheDir: t.TempDir(), Compiler: func() *exec.Cmd {
		return exec.Command("sh", "-c", "kill -9 $$")
	}})
	refusedForNow(t, e)
}

// If the system has no room for another process at the moment, the host does not compile without limits.
func TestCompilerProcessCannotStartNow(t *testing.T) {
	dir := t.TempDir()
	refusedForNow(t, newEngine(t, engine.Options{CacheDir: dir, Compiler: func() *exec.Cmd {
		c := compiler()
		c.Err = syscall.EAGAIN // too many processes
		return c
	}}))
	if left, err := filepath.Glob(filepath.Join(dir, "new-*")); len(left) > 0 || err != nil {
		t.Errorf("left in the cache: %v, %v", left, err)
	}
}

func refusedForNow(t *testing.T, e *engine.Engine) {
	t.Helper()
	_, err := e.Load(t.Context(), wat(t, "echo"), engine.Config{})
	var refused *engine.RefusedError
	if !errors.As(err, &refused) || !refused.Temporary {
		t.Errorf("got %v, want a temporary refusal", err)
	}
}

// Handlers with the same module are loaded at the same time. It is tried once optimized, and once not.
func TestSameModuleIsTriedOnce(t *testing.T) {
	var started atomic.Int64
	e := newEngine(t, engine.Options{CacheDir: t.TempDir(), Compiler: func() *exec.Cmd {
		started.Add(1)
		return compiler()
	}})
	wasm := bomb(nil, nil, function([][]byte{locals(1, typeI32)}, many(120_000, opLocalGet, 0, opBrIf, 0)))
	var loads sync.WaitGroup
	for range 4 {
		loads.Go(func() {
			_, err := e.Load(t.Context(), wasm, engine.Config{CompileTime: 100 * time.Millisecond})
			if err == nil || !strings.Contains(err.Error(), "more than 100ms of processor time") {
				t.Errorf("got %v", err)
			}
		})
	}
	loads.Wait()
	if n := started.Load(); n != 2 {
		t.Errorf("%d processes, want 2", n)
	}
}

// In a container of 512 MiB, Python's interpreter needs more than a third of the free memory. Modules that arrive with it
// are not compiled at the same time, and its process does not keep its memory afterwards.
func TestCompilerOnASmallMachine(t *testing.T) {
	if testing.Short() || plain {
		t.Skip("it compiles Python's interpreter")
	}
	python, err := pythonModule("small", []byte("def handle(m): return 'done'"))
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		free    uint64
		modules [][]byte
	}{
		{420 << 20, [][]byte{python}},
		{300 << 20, [][]byte{wat(t, "echo"), wat(t, "hazard"), wat(t, "counter")}},
	} {
		var processes []*exec.Cmd // the engine starts one at a time
		running := func() bool {
			return slices.ContainsFunc(processes, func(c *exec.Cmd) bool { return c.ProcessState == nil })
		}
		var log bytes.Buffer
		e := newEngine(t, engine.Options{CacheDir: t.TempDir(), Logger: slog.New(slog.NewTextHandler(&log, nil)), Compiler: func() *exec.Cmd {
			if running() {
				t.Errorf("with %d MiB free, two compilers run at the same time", tt.free>>20)
			}
			processes = append(processes, compiler())
			return processes[len(processes)-1]
		}})
		engine.SetFreeForCompilers(e, tt.free)
		var loading sync.WaitGroup
		for _, wasm := range tt.modules {
			loading.Go(func() {
				if _, err := e.Load(t.Context(), wasm, engine.Config{}); err != nil {
					t.Errorf("with %d MiB free, Load() = %v, want a module", tt.free>>20, err)
				}
			})
		}
		loading.Wait()
		if running() || log.Len() > 0 {
			t.Errorf("with %d MiB free, a compiler is left: %t, and the log has %q; want neither", tt.free>>20, running(), &log)
		}
	}
}
