package engine

import (
	"bytes"
	"context"
	"log/slog"
	"os"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/sandbox/instance/kind"
)

// rigLog keeps each record from the level Info on, as its message followed by its attributes.
type rigLog struct {
	mu    sync.Mutex
	lines []string
}

func (l *rigLog) Enabled(_ context.Context, level slog.Level) bool { return level >= slog.LevelInfo }
func (l *rigLog) WithAttrs([]slog.Attr) slog.Handler               { return l }
func (l *rigLog) WithGroup(string) slog.Handler                    { return l }

func (l *rigLog) Handle(_ context.Context, r slog.Record) error {
	line := r.Message
	for a := range r.Attrs {
		line += " " + a.String()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines = append(l.lines, line)
	return nil
}

// moduleRig is a module in an engine of its own. At the end of the test, the engine must have given back all its memory.
type moduleRig struct {
	*Module
	t   *testing.T
	log *rigLog
}

func rigWasm(t *testing.T, guest string) []byte {
	t.Helper()
	wasm, err := os.ReadFile("testdata/" + guest + ".wasm")
	rigMust(t, err)
	return wasm
}

func rigMust(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func rigErrorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// rigMappings counts the process's mappings of images: one for each image, and more for its instances. It is 0 except on Linux.
func rigMappings(t *testing.T) int {
	maps, err := os.ReadFile("/proc/self/maps")
	if !os.IsNotExist(err) {
		rigMust(t, err)
	}
	return bytes.Count(maps, []byte("memfd:"))
}

func newModuleRig(t *testing.T, guest string, cfg Config) *moduleRig {
	t.Helper()
	return newModuleRigOf(t, rigWasm(t, guest), cfg)
}

func newModuleRigOf(t *testing.T, wasm []byte, cfg Config) *moduleRig {
	t.Helper()
	r := &moduleRig{t: t, log: new(rigLog)}
	mappings := rigMappings(t)
	e, err := New(Options{Memory: 100 * share, Logger: slog.New(r.log)})
	rigMust(t, err)
	cfg.Job = "rig"
	r.Module, err = e.Load(t.Context(), wasm, cfg)
	rigMust(t, err)
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		rigMust(t, e.Close(ctx))
		checktest.Equal(t, "the reserved memory after Close", e.budget.Reserved(), 0)
		checktest.Equal(t, "the memory of images after Close", r.imageBytes(), 0)
		if got := rigMappings(t); got > mappings {
			t.Errorf("after Close, the process has %d mappings of images, want at most %d", got, mappings)
		}
	})
	return r
}

func (r *moduleRig) started() *moduleRig {
	r.t.Helper()
	rigMust(r.t, r.Start(r.t.Context()))
	return r
}

// imageBytes returns how much memory the budget counts for images.
func (r *moduleRig) imageBytes() uint64 {
	return reflect.ValueOf(r.engine.budget).Elem().FieldByName("images").Uint()
}

// wantLog compares the beginnings of the lines since the last call.
func (r *moduleRig) wantLog(want ...string) {
	r.t.Helper()
	r.log.mu.Lock()
	defer r.log.mu.Unlock()
	if !slices.EqualFunc(r.log.lines, want, strings.HasPrefix) {
		r.t.Errorf("the log has %q, want lines that begin with %q", r.log.lines, want)
	}
	r.log.lines = nil
}

// call returns a Call that has begun.
func (r *moduleRig) call(in Input) *Call {
	c := &Call{Input: in}
	c.prepare(r.Module)
	c.run.watchdog.begin(time.Now(), time.Minute)
	return c
}

// instance starts an instance, which the pool does not know.
func (r *moduleRig) instance() *instance {
	r.t.Helper()
	inst, end := r.supply.start(r.call(Input{}))
	if inst == nil {
		r.t.Fatalf("start() = %+v, want an instance", end)
	}
	r.t.Cleanup(inst.Close)
	return inst
}

// fromImage makes an instance from the current snapshot, which the pool does not know.
func (r *moduleRig) fromImage() *instance {
	r.t.Helper()
	inst, err := r.images.current().newInstance(r.call(Input{}))
	rigMust(r.t, err)
	r.t.Cleanup(inst.Close)
	return inst
}

// serve runs a message on an instance, and neither restores nor recycles the instance.
func (r *moduleRig) serve(inst *instance, in Input) (*Call, abi.End) {
	c := r.call(in)
	var end abi.End
	inst.lifecycle.Serve(c, &end)
	return c, end
}

// rigFinished reports whether a Call has finished, so that Stop has no effect.
func rigFinished(c *Call) bool {
	c.Stop(abi.Cancelled)
	return c.stop.Cause() == ""
}

// rigLifecycle is the lifecycle of an instance without a guest.
type rigLifecycle struct {
	kind.Lifecycle
	unready, spoiled bool
	closed           int
	onClose          func()
}

func (l *rigLifecycle) Acquire(context.Context) bool { return !l.unready }
func (l *rigLifecycle) Recycle(keep bool) bool       { return keep && !l.spoiled }

func (l *rigLifecycle) Close() {
	l.closed++
	if l.onClose != nil {
		l.onClose()
	}
}

func rigInstance() (*instance, *rigLifecycle) {
	l := new(rigLifecycle)
	return &instance{lifecycle: l, memory: new(linearMemory)}, l
}

// rigPut makes an instance idle.
func rigPut(m *Module, inst *instance) {
	m.pool.addUser()
	m.pool.leave(inst, true)
}

// rigWaiter acts as a run that waits for memory. woken reports whether the gate has woken that run.
func rigWaiter(g *memoryGate) (woken func() bool) {
	g.waiting.Add(1)
	g.freed = make(chan struct{}, 1)
	return func() bool {
		select {
		case <-g.freed:
			return true
		default:
			return false
		}
	}
}
