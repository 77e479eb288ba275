package engine

import (
	"context"
	"crypto"
	"fmt"
	"slices"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"
	"github.com/tetratelabs/wazero/imports/wasi_snapshot_preview1"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/check"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/gohash"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

const (
	// controlModule holds the functions that metered code calls. The rewriter refuses guests that import it
	// themselves.
	controlModule = rewrite.YieldModule
	envModule     = check.EnvModule
)

// hostModules are the modules that guests can import.
var hostModules = []string{controlModule, rewrite.InnerImports, abi.Module, extismModule, envModule, wasi_snapshot_preview1.ModuleName}

const (
	i32 = api.ValueTypeI32
	i64 = api.ValueTypeI64
	f64 = api.ValueTypeF64
)

// hostFunc is a function that guests import. It reads its parameters from the stack and writes its result
// there.
type hostFunc struct {
	name            string
	params, results []api.ValueType
	call            func(c *Call, mod api.Module, stack []uint64)
}

func hostModule(r wazero.Runtime, name string) wazero.HostModuleBuilder {
	b := r.NewHostModuleBuilder(name)
	switch name {
	case controlModule:
		export(b, controlFuncs)
	case rewrite.InnerImports:
		export(b, innerFuncs)
	case envModule:
		export(b, assemblyScriptFuncs)
		export(b, emscriptenFuncs)
	case abi.Module:
		export(b, nativeFuncs)
		export(b, capabilityFuncs())
	case extismModule:
		export(b, extismFuncs)
		export(b, extismRequestFuncs)
	case wasi_snapshot_preview1.ModuleName:
		wasi_snapshot_preview1.NewFunctionExporter().ExportFunctions(b)
		export(b, wasiWithFiles())
	}
	return b
}

func export(b wazero.HostModuleBuilder, funcs []hostFunc) {
	for _, f := range funcs {
		allowedInBase := slices.Contains(baseFuncs, f.name)
		b.NewFunctionBuilder().
			WithGoModuleFunction(api.GoModuleFunc(func(ctx context.Context, mod api.Module, stack []uint64) {
				c := callOf(ctx)
				if !c.run.inquiryEnd.IsZero() {
					c.run.answerInquiry(f.name)
					return
				}
				if c.run.base != nil && !allowedInBase {
					c.leaveBase("calls " + f.name)
				}
				f.call(c, mod, stack)
			}), f.params, f.results).
			Export(f.name)
	}
}

// controlFuncs are called by the code that the rewriter injects.
var controlFuncs = []hostFunc{
	{name: rewrite.YieldName, call: func(c *Call, mod api.Module, _ []uint64) {
		c.probeAtYield(mod)
		c.run.watchdog.yield()
	}},
	{name: rewrite.DepthName, call: func(c *Call, mod api.Module, _ []uint64) {
		c.run.siblings().TooDeep(mod)
		c.abort(abi.Limit, fmt.Sprintf("call depth of %d exceeded", c.run.m.cfg.CallDepth))
	}},
	{name: rewrite.HashName, params: []api.ValueType{i32, i32, i32}, results: []api.ValueType{i32}, call: hashBlocks},
}

// hashBlocks computes the block function of one of Go's hashes on the host, where that is much faster. The result is 0 if
// the guest must compute the blocks itself.
func hashBlocks(c *Call, mod api.Module, stack []uint64) {
	which := crypto.Hash(uint32(stack[0]))
	table := uint64(uint32(stack[1]))
	arguments := uint64(uint32(stack[2]))
	memory := c.slice(mod, rewrite.HashName, 0, uint64(mod.Memory().Size()))
	result(stack, 0)
	if gohash.Blocks(memory, which, table, arguments, c.run.watchdog.yield) {
		result(stack, 1)
	}
}

// emscriptenFuncs are the functions that Emscripten's runtime imports by default.
var emscriptenFuncs = []hostFunc{
	// Emscripten calls this function after memory.grow, for hosts that keep a view of the memory.
	{name: "emscripten_notify_memory_growth", params: []api.ValueType{i32}, call: func(*Call, api.Module, []uint64) {}},
}

// slice returns a range of the guest's memory. If the range is not entirely inside, it ends the run.
func (c *Call) slice(mod api.Module, what string, ptr, n uint64) []byte {
	b, ok := mod.Memory().Read(uint32(ptr), uint32(n))
	if !ok {
		c.abort(abi.Trap, "trap: out of bounds memory access in "+what)
	}
	return b
}

// result writes an i32 result to the stack.
func result(stack []uint64, v int32) { stack[0] = uint64(uint32(v)) }
