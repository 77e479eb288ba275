package peers_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"
	"github.com/tetratelabs/wazero/imports/wasi_snapshot_preview1"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/engine"
	"github.com/guesthand/guesthand/host/engine/extismtest"
	"github.com/guesthand/guesthand/host/hosttest"
)

// enginePeriod is the duration of one measurement of the engine.
const enginePeriod = 400 * time.Millisecond

// micros calls f repeatedly and returns the time of one call in microseconds.
func micros(f func()) float64 {
	f()
	n := 0
	began := time.Now()
	for time.Since(began) < enginePeriod {
		for range 8 {
			f()
		}
		n += 8
	}
	return float64(time.Since(began).Nanoseconds()) / 1000 / float64(n)
}

// sumWasm returns the handler of guesthand bench.
func sumWasm(t testing.TB) []byte {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(hosttest.Root(), "host/command/internal/bench/handlers/sum.wasm"))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// goSumWasm returns the same handler in Go.
func goSumWasm(t testing.TB) []byte { return goWasm(t, "gosum") }

// goWasm builds a handler of guesthand bench that is written in Go.
func goWasm(t testing.TB, name string) []byte {
	t.Helper()
	out := filepath.Join(t.TempDir(), name+".wasm")
	c := exec.Command("go", "build", "-buildmode=c-shared", "-o", out, "./host/command/internal/bench/handlers/"+name)
	c.Dir = hosttest.Root()
	c.Env = append(os.Environ(), "GOOS=wasip1", "GOARCH=wasm", "CGO_ENABLED=0")
	if text, err := c.CombinedOutput(); err != nil {
		t.Fatalf("build %s: %v\n%s", name, err, text)
	}
	b, err := os.ReadFile(out)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// bare is a module on wazero without the engine. It only has the two functions that read the payload.
type bare struct {
	t        testing.TB
	runtime  wazero.Runtime
	compiled wazero.CompiledModule
}

func newBare(t testing.TB, wasm, payload []byte) *bare {
	t.Helper()
	ctx := context.Background()
	r := wazero.NewRuntime(ctx)
	t.Cleanup(func() { r.Close(context.Background()) })
	read := func(_ context.Context, mod api.Module, stack []uint64) {
		dst, _ := mod.Memory().Read(uint32(stack[0]), uint32(stack[1]))
		stack[0] = uint64(copy(dst, payload[min(len(payload), int(uint32(stack[2]))):]))
	}
	size := func(_ context.Context, stack []uint64) { stack[0] = uint64(len(payload)) }
	i32 := api.ValueTypeI32
	_, err := r.NewHostModuleBuilder(abi.Module).
		NewFunctionBuilder().WithGoModuleFunction(api.GoModuleFunc(read), []api.ValueType{i32, i32, i32}, []api.ValueType{i32}).Export("payload_read").
		NewFunctionBuilder().WithGoFunction(api.GoFunc(size), nil, []api.ValueType{i32}).Export("payload_size").
		Instantiate(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := wasi_snapshot_preview1.Instantiate(ctx, r); err != nil {
		t.Fatal(err)
	}
	compiled, err := r.CompileModule(ctx, wasm)
	if err != nil {
		t.Fatal(err)
	}
	return &bare{t, r, compiled}
}

func (b *bare) instance() api.Module {
	mod, err := b.runtime.InstantiateModule(context.Background(), b.compiled,
		wazero.NewModuleConfig().WithName("").WithStartFunctions("_initialize").WithRandSource(rand.Reader))
	if err != nil {
		b.t.Fatal(err)
	}
	return mod
}

// call measures calls on a single instance.
func (b *bare) call() func() {
	handle := b.instance().ExportedFunction(abi.HandleExport)
	var stack [1]uint64
	return func() {
		if err := handle.CallWithStack(context.Background(), stack[:]); err != nil {
			b.t.Fatal(err)
		}
	}
}

// fresh measures calls with a new instance for each.
func (b *bare) fresh() {
	mod := b.instance()
	if _, err := mod.ExportedFunction(abi.HandleExport).Call(context.Background()); err != nil {
		b.t.Fatal(err)
	}
	if err := mod.Close(context.Background()); err != nil {
		b.t.Fatal(err)
	}
}

// started loads a module as a host does, with the image for fresh instances.
func started(t testing.TB, wasm []byte, mode engine.Instances) *engine.Module {
	t.Helper()
	m := guesthand(t, wasm, engine.Config{Instances: mode})
	if err := m.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	return m
}

// engineRun measures runs in the engine, each with a deadline.
func engineRun(t testing.TB, wasm, payload []byte, mode engine.Instances) func() {
	t.Helper()
	m := started(t, wasm, mode)
	in := engine.Input{Payload: payload}
	var c engine.Call
	return func() {
		c.Reset(in)
		if r := m.Run(&c); r.End.Cause != abi.Returned {
			t.Fatal(r.End)
		}
	}
}

// subprocess measures a process for each message. It runs cat, which does almost nothing.
func subprocess(t testing.TB, cat string, payload []byte) func() {
	return func() {
		c := exec.Command(cat)
		c.Stdin = bytes.NewReader(payload)
		if err := c.Run(); err != nil {
			t.Fatal(err)
		}
	}
}

// engineTables measures the engine without a host, on one core.
func engineTables(t *testing.T, p *page) {
	payload := bytes.Repeat([]byte("x"), 1<<10)
	sum, gosum := sumWasm(t), goSumWasm(t)
	input := []byte("upper\n" + strings.Repeat("hello ", 16))
	g := newGroup()
	timed := func(name string, f func()) { g.add(name, func() float64 { return micros(f) }) }
	bareC, bareGo := newBare(t, sum, payload), newBare(t, gosum, payload)
	const (
		callC, callGo   = "bare wazero, C", "bare wazero, Go"
		newC, newGo     = "wazero, a new instance, C", "wazero, a new instance, Go"
		reuseC, reuseGo = "engine, reused, C", "engine, reused, Go"
		freshC, freshGo = "engine, fresh, C", "engine, fresh, Go"
		extR, extF      = "engine, Extism, reused", "engine, Extism, fresh"
		sdkR, sdkF      = "extism/go-sdk, reused, deadline", "extism/go-sdk, a new instance, deadline"
		process         = "a process (`cat`)"
	)
	timed(callC, bareC.call())
	timed(reuseC, engineRun(t, sum, payload, engine.Reuse))
	timed(freshC, engineRun(t, sum, payload, engine.Fresh))
	timed(newC, bareC.fresh)
	timed(callGo, bareGo.call())
	timed(reuseGo, engineRun(t, gosum, payload, engine.Reuse))
	timed(freshGo, engineRun(t, gosum, payload, engine.Fresh))
	timed(newGo, bareGo.fresh)
	timed(extR, engineRun(t, extismtest.Plugin, input, engine.Reuse))
	sdkReuse, sdkFresh := sdkCall(t, engine.Reuse, 30_000), sdkCall(t, engine.Fresh, 30_000)
	timed(sdkR, func() { sdkReuse(input) })
	timed(extF, engineRun(t, extismtest.Plugin, input, engine.Fresh))
	timed(sdkF, func() { sdkFresh(input) })
	cat, err := exec.LookPath("cat")
	if err == nil {
		timed(process, subprocess(t, cat, payload))
	}
	g.measure()
	p.heading("One message through the engine", `
The engine is the part of the host that runs modules, on the WebAssembly runtime wazero. On one core, a handler adds up
the bytes of one payload after another. The engine enforces a deadline, which bare wazero and the process do not. *C* is
a module of 258 bytes, like the output of a C compiler. The Extism plug-in is written in AssemblyScript.`)
	p.table("run", "time", "against", "time", "ratio", "target")
	p.row(g, reuseC, callC, "us", false, "at most 2")
	p.row(g, reuseGo, callGo, "us", false, "")
	p.row(g, freshC, newC, "us", false, "within 5 us")
	p.row(g, freshGo, newGo, "us", false, "at most 0.01")
	p.row(g, extR, sdkR, "us", false, "")
	p.row(g, extF, sdkF, "us", false, "at most 0.01")
	if err == nil {
		p.row(g, freshC, process, "us", false, "")
	}
}
