package engine

import (
	"context"
	"crypto"
	"fmt"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"
	"github.com/tetratelabs/wazero/imports/wasi_snapshot_preview1"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/engine/internal/check"
	"github.com/guesthand/guesthand/host/engine/internal/crash"
	"github.com/guesthand/guesthand/host/engine/internal/gohash"
	"github.com/guesthand/guesthand/host/engine/rewrite"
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
		export(b, envFuncs)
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
		b.NewFunctionBuilder().
			WithGoModuleFunction(api.GoModuleFunc(func(ctx context.Context, mod api.Module, stack []uint64) {
				f.call(callOf(ctx), mod, stack)
			}), f.params, f.results).
			Export(f.name)
	}
}

// controlFuncs are called by the code that the rewriter injects.
var controlFuncs = []hostFunc{
	{name: rewrite.YieldName, call: func(c *Call, _ api.Module, _ []uint64) { c.yield() }},
	{name: rewrite.DepthName, call: func(c *Call, mod api.Module, _ []uint64) {
		c.siblings().TooDeep(mod)
		c.abort(abi.Limit, fmt.Sprintf("call depth of %d exceeded", c.run.m.cfg.CallDepth))
	}},
	{name: rewrite.HashName, params: []api.ValueType{i32, i32, i32}, results: []api.ValueType{i32}, call: hashBlocks},
}

func hashBlocks(c *Call, mod api.Module, stack []uint64) {
	which, table, arguments := crypto.Hash(uint32(stack[0])), uint64(uint32(stack[1])), uint64(uint32(stack[2]))
	memory := c.slice(mod, rewrite.HashName, 0, uint64(mod.Memory().Size()))
	result(stack, 0)
	if gohash.Blocks(memory, which, table, arguments, c.yield) {
		result(stack, 1)
	}
}

// envFuncs are the functions that the runtimes of AssemblyScript and Emscripten import by default.
var envFuncs = []hostFunc{
	{name: "abort", params: []api.ValueType{i32, i32, i32, i32}, call: assemblyScriptAbort},
	// Emscripten calls it after memory.grow, for hosts that keep a view of the memory.
	{name: "emscripten_notify_memory_growth", params: []api.ValueType{i32}, call: func(*Call, api.Module, []uint64) {}},
}

// assemblyScriptAbort traps with the guest's message. AssemblyScript strings are UTF-16, and the four bytes
// before them hold their length in bytes.
func assemblyScriptAbort(c *Call, mod api.Module, stack []uint64) {
	message := assemblyScriptString(mod, uint32(stack[0]))
	file := assemblyScriptString(mod, uint32(stack[1]))
	text := "trap: abort"
	if message != "" {
		text += ": " + message
	}
	if file != "" {
		text += fmt.Sprintf(" at %s:%d:%d", file, uint32(stack[2]), uint32(stack[3]))
	}
	c.abort(abi.Trap, text)
}

// slice returns a range of the guest's memory. If the range is not entirely inside, it ends the run.
func (c *Call) slice(mod api.Module, what string, ptr, n uint64) []byte {
	b, ok := mod.Memory().Read(uint32(ptr), uint32(n))
	if !ok {
		c.abort(abi.Trap, "trap: out of bounds memory access in "+what)
	}
	return b
}

// costly is how many bytes a host function may touch without checking the deadline.
const costly = 16 << 10

// charge checks the deadline after a host function touched that many bytes. Without it, thousands of such calls
// could follow each other before the guest yields.
func (c *Call) charge(bytes int) {
	if bytes > costly {
		c.check()
	}
}

// result writes an i32 result to the stack.
func result(stack []uint64, v int32) { stack[0] = uint64(uint32(v)) }

// refusal is an error that the host returned to the guest. The guest gets only a number, and its SDK makes the text
// answer of it. why is the reason, with the key that changes it.
type refusal struct{ answer, why string }

// tooLarge is an answer that several host functions give.
const tooLarge = "too large"

// explained adds the reason to the error text of a run that failed because of a refusal.
func (c *Call) explained(text string) string {
	return crash.Explain(text, c.run.refusal.answer, c.run.refusal.why) + c.environmentHint(text)
}
