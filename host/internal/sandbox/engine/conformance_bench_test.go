package engine_test

import (
	"context"
	"crypto/rand"
	"slices"
	"testing"
	"time"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"
	"github.com/tetratelabs/wazero/imports/wasi_snapshot_preview1"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// summed is the payload of the benchmarks: the handler adds up 96 bytes and returns the sum.
var summed = append([]byte("sum\n"), make([]byte, 96)...)

// BenchmarkLanguages runs the conformance handler of each language. It reports x-bare, the ratio to the time
// that the same work takes on wazero alone. There the module is just called, without a deadline. For fresh
// instances and commands, it is also instantiated for each message.
func BenchmarkLanguages(b *testing.B) {
	for _, g := range guests {
		modes := []engine.Instances{engine.Reuse, engine.Fresh}
		if g.dialect == engine.Command {
			modes = modes[1:]
		}
		for _, mode := range modes {
			b.Run(g.name+"/"+string(mode), func(b *testing.B) { benchmarkLanguage(b, g, mode) })
		}
	}
}

// BenchmarkFreshMemory measures how much longer a run takes in fresh memory. Both kinds of runs take turns, because the
// speed of a machine can change by more than that.
func BenchmarkFreshMemory(b *testing.B) {
	for _, g := range guests {
		if g.dialect == engine.Command {
			continue
		}
		b.Run(g.name, func(b *testing.B) {
			wasm := g.module(b)
			reused, fresh := engineRuns(b, wasm, engine.Reuse), engineRuns(b, wasm, engine.Fresh)
			var extra []time.Duration
			for b.Loop() {
				extra = append(extra, oneRound(fresh)-oneRound(reused))
			}
			slices.Sort(extra)
			b.ReportMetric(float64(extra[len(extra)/2].Nanoseconds()), "extra-ns")
		})
	}
}

// engineRuns returns a function that runs the handler once.
func engineRuns(b *testing.B, wasm []byte, mode engine.Instances) func() {
	m := load(b, newEngine(b, engine.Options{}), wasm, engine.Config{Job: "conform", Instances: mode})
	if err := m.Start(b.Context()); err != nil {
		b.Fatal(err)
	}
	var c engine.Call
	return func() {
		c.Reset(engine.Input{Payload: summed})
		if r := m.Run(&c); r.End.Cause != abi.Returned || string(r.Output) != "0" {
			b.Fatal(r.End, string(r.Output))
		}
	}
}

func benchmarkLanguage(b *testing.B, g guest, mode engine.Instances) {
	wasm := g.module(b)
	run := engineRuns(b, wasm, mode)
	bare := bestOf(bareRuns(b, g, wasm, mode))
	ours := bestOf(run)
	for b.Loop() {
		run()
	}
	b.ReportMetric(float64(ours.Nanoseconds())/float64(bare.Nanoseconds()), "x-bare")
	b.ReportMetric(float64(ours.Nanoseconds()), "best-ns")
}

// bestOf returns the shortest time of a call in many rounds.
func bestOf(call func()) time.Duration {
	best := time.Duration(1<<63 - 1)
	for range 400 {
		best = min(best, oneRound(call))
	}
	return max(best, 1)
}

// oneRound returns the mean time of a call. A round is shorter than the system's time slice, so other processes do not
// distort the result.
func oneRound(call func()) time.Duration {
	start, n := time.Now(), time.Duration(0)
	for n == 0 || time.Since(start) < 500*time.Microsecond {
		call()
		n++
	}
	return time.Since(start) / n
}

// bareRuns returns a function that runs the handler once on wazero alone.
func bareRuns(b *testing.B, g guest, wasm []byte, mode engine.Instances) func() {
	ctx := context.Background()
	r := wazero.NewRuntimeWithConfig(ctx, wazero.NewRuntimeConfig().WithCustomSections(true))
	b.Cleanup(func() { r.Close(ctx) })
	wasi_snapshot_preview1.MustInstantiate(ctx, r)
	code, err := r.CompileModule(ctx, wasm)
	if err != nil {
		b.Fatal(err)
	}
	bareHost(b, r, code)
	cfg := wazero.NewModuleConfig().WithName("").WithRandSource(rand.Reader).WithStartFunctions("_initialize")
	if g.dialect == engine.Command {
		cfg = cfg.WithStartFunctions("_start")
	}
	instance := func() api.Module {
		mod, err := r.InstantiateModule(ctx, code, cfg)
		if err != nil && g.dialect != engine.Command { // a command may end with exit code 0
			b.Fatal(err)
		}
		return mod
	}
	call := func(handle api.Function, stack []uint64) {
		if err := handle.CallWithStack(ctx, stack); err != nil || stack[0] != 0 {
			b.Fatal(err, stack[0])
		}
	}
	switch {
	case g.dialect == engine.Command:
		return func() {
			if mod := instance(); mod != nil {
				mod.Close(ctx)
			}
		}
	case mode == engine.Fresh:
		return func() {
			mod := instance()
			call(mod.ExportedFunction("handle"), make([]uint64, 1))
			mod.Close(ctx)
		}
	}
	handle, stack := instance().ExportedFunction("handle"), make([]uint64, 1)
	return func() { call(handle, stack) }
}

// bareHost offers only what the handler needs: the payload, custom sections, and a result that is discarded.
func bareHost(b *testing.B, r wazero.Runtime, code wazero.CompiledModule) {
	functions := map[string]func(api.Module, []uint64){
		"payload_size": func(_ api.Module, stack []uint64) { stack[0] = uint64(len(summed)) },
		"payload_read": func(mod api.Module, stack []uint64) {
			dst, _ := mod.Memory().Read(uint32(stack[0]), uint32(stack[1]))
			stack[0] = uint64(copy(dst, summed[min(len(summed), int(uint32(stack[2]))):]))
		},
		"attribute_read": func(mod api.Module, stack []uint64) {
			name, _ := mod.Memory().Read(uint32(stack[0]), uint32(stack[1]))
			dst, _ := mod.Memory().Read(uint32(stack[2]), uint32(stack[3]))
			stack[0] = 1<<32 - 1
			for _, s := range code.CustomSections() {
				if "section."+s.Name() == string(name) {
					copy(dst, s.Data())
					stack[0] = uint64(len(s.Data()))
				}
			}
		},
	}
	modules := map[string]wazero.HostModuleBuilder{}
	for _, f := range code.ImportedFunctions() {
		module, name, _ := f.Import()
		if module == wasi_snapshot_preview1.ModuleName {
			continue
		}
		if modules[module] == nil {
			modules[module] = r.NewHostModuleBuilder(module)
		}
		do := functions[name]
		if do == nil {
			do = func(_ api.Module, stack []uint64) {
				if len(stack) > 0 {
					stack[0] = 0
				}
			}
		}
		modules[module].NewFunctionBuilder().
			WithGoModuleFunction(api.GoModuleFunc(func(_ context.Context, mod api.Module, stack []uint64) { do(mod, stack) }),
				f.ParamTypes(), f.ResultTypes()).Export(name)
	}
	for _, m := range modules {
		if _, err := m.Instantiate(b.Context()); err != nil {
			b.Fatal(err)
		}
	}
}
