package engine_test

import (
	"runtime"
	"testing"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// Calls with large stack frames use much of the host's memory long before they reach the limit on nested calls.
func TestStackIsBounded(t *testing.T) {
	if plain {
		t.Skip("only where the guest yields")
	}
	const values = 2000
	recursive := function(nil, []byte{opI32Const, 0}, many(values, opI32Const, 0, opI32Load, 2, 0), []byte{opCall, 1},
		many(values-1, opI32Add), []byte{opI32Store, 2, 0})
	wasm := assemble(section(1, signature(nil, []byte{typeI64}), signature(nil, nil)), section(3, []byte{0}, []byte{1}),
		section(5, []byte{0, 1}), section(7, exported("memory", 2, 0), exported("handle", 0, 0)),
		section(10, function(nil, []byte{opCall, 1, opI64Const, 0}), recursive))
	m := started(t, newEngine(t, engine.Options{}), wasm, engine.Config{})
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	r := run(m, "")
	runtime.ReadMemStats(&after)
	if r.End.Cause != abi.Limit || r.End.Text != "call depth of 10000 exceeded, at 2 KiB a call" {
		t.Errorf("Run() = %+v, want the limit of the call depth", r.End)
	}
	if n := after.TotalAlloc - before.TotalAlloc; n > 96<<20 { // without the limit it is 160 MiB
		t.Errorf("%d MiB were allocated", n>>20)
	}
}

// A trap in a function that the rewriter added is reported in the guest's function that called it.
func TestTrapInAddedFunction(t *testing.T) {
	wasm := assemble(section(1, signature(nil, []byte{typeI64})), section(3, []byte{0}), section(5, []byte{0, 1}),
		section(7, exported("memory", 2, 0), exported("handle", 0, 0)),
		section(10, function(nil, []byte{opI32Const, 0, opI32Const, 0, opI32Const}, sleb(64<<20), []byte{0xfc, 11, 0, opI64Const, 0})))
	if r := run(started(t, newEngine(t, engine.Options{}), wasm, engine.Config{}), ""); r.End.Text != "trap: out of bounds memory access in handle" {
		t.Errorf("Run() = %+v, want a trap in handle", r.End)
	}
}
