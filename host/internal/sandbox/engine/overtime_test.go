package engine_test

import (
	"runtime"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// A guest that describes its stack after a timeout can do nothing else, and cannot change how the run has ended.
func TestStackOfATimeout(t *testing.T) {
	if plain {
		t.Skip("wazero closes the instance at the deadline")
	}
	m := load(t, cachingEngine(t, engine.Options{}), wat(t, "describer"), engine.Config{Timeout: 100 * time.Millisecond})
	const overTime, place = "deadline of 100ms exceeded", " at total (job.js:2)"
	for payload, want := range map[string]struct{ text, log string }{
		"describe": {overTime + place, " " + place},
		"grow":     {overTime + place, " " + place},
		"loop":     {overTime, ""},
		"call":     {overTime, ""},
	} {
		r := run(m, payload)
		if r.End.Cause != abi.Timeout || r.End.Text != want.text || r.Log != want.log {
			t.Errorf("%s: %s %q with the log %q, want a timeout %q with %q", payload, r.End.Cause, r.End.Text, r.Log, want.text, want.log)
		}
	}
}

// The description of a stack has the same bound for its own stack as the run.
func TestStackOfATimeoutIsBounded(t *testing.T) {
	if plain {
		t.Skip("wazero closes the instance at the deadline")
	}
	const values = 2000
	recursive := function(nil, []byte{opI32Const, 0}, many(values, opI32Const, 0, opI32Load, 2, 0), []byte{opCall, 2},
		many(values-1, opI32Add), []byte{opI32Store, 2, 0})
	wasm := assemble(section(1, signature(nil, []byte{typeI64}), signature(nil, []byte{typeI32}), signature(nil, nil)),
		section(3, []byte{0}, []byte{1}, []byte{2}), section(5, []byte{0, 1}),
		section(7, exported("memory", 2, 0), exported("handle", 0, 0), exported("guesthand_stack", 0, 1)),
		section(10, function(nil, endless), function(nil, []byte{opCall, 2, opI32Const, 0}), recursive))
	m := started(t, newEngine(t, engine.Options{}), wasm, engine.Config{Timeout: 50 * time.Millisecond, CallDepth: 4000})
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	r := run(m, "")
	runtime.ReadMemStats(&after)
	if n := after.TotalAlloc - before.TotalAlloc; r.End.Cause != abi.Timeout || n > 48<<20 {
		t.Errorf("Run() = %+v and has allocated %d MiB, want a timeout and at most 48 MiB", r.End, n>>20)
	}
}

// endless is the code of a handle that never returns.
var endless = []byte{0x03, 0x40, 0x0c, 0, opEnd, opI64Const, 0}

func TestImportAsDescriberOfTheStack(t *testing.T) {
	wasm := assemble(section(1, signature(nil, []byte{typeI64}), signature(nil, []byte{typeI32})),
		section(2, imported("wasi_snapshot_preview1", "sched_yield", 1)), section(3, []byte{0}), section(5, []byte{0, 1}),
		section(7, exported("memory", 2, 0), exported("handle", 0, 1), exported("guesthand_stack", 0, 0)),
		section(10, function(nil, endless)))
	m := started(t, newEngine(t, engine.Options{}), wasm, engine.Config{Timeout: 50 * time.Millisecond})
	if r := run(m, ""); r.End.Cause != abi.Timeout {
		t.Errorf("Run() = %+v, want a timeout", r.End)
	}
}
