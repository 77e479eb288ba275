package rewrite_test

import (
	"context"
	"errors"
	"runtime"
	"testing"
	"time"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"

	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

func TestYieldStops(t *testing.T) {
	hostile := meter(t, read(t, "hostile.wasm"), rewrite.Options{MaxDepth: 10000})
	engines := map[string]wazero.RuntimeConfig{
		"compiler":    wazero.NewRuntimeConfig(),
		"interpreter": wazero.NewRuntimeConfigInterpreter(),
	}
	exports := []string{
		"loop", "loop_calls", "loop_table", "loop_if", "loop_nested",
		"recursion", "indirect", "chain",
	}
	for name, config := range engines {
		t.Run(name, func(t *testing.T) {
			h := newHost(t, config)
			for _, export := range exports {
				f := h.start(t, hostile).ExportedFunction(export)
				ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
				defer cancel()
				before := hosttest.CPUTime()
				_, err := f.Call(ctx, make([]uint64, len(f.Definition().ParamTypes()))...)
				if !errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("%s: ended with %v", export, err)
				}
				if d := hosttest.CPUTime() - before; d > time.Second {
					t.Errorf("%s: stopped after %v of processor time", export, d)
				}
			}
		})
	}
}

func TestDepthStops(t *testing.T) {
	hostile := meter(t, read(t, "hostile.wasm"), rewrite.Options{MaxDepth: 10000})
	h := newHost(t, wazero.NewRuntimeConfig())
	for _, export := range []string{"deep", "deep_mutual", "deep_indirect"} {
		m := h.start(t, hostile)
		before := allocated()
		if _, err := m.ExportedFunction(export).Call(t.Context()); !errors.Is(err, errDepth) {
			t.Errorf("%s: ended with %v", export, err)
		}
		// Without the limit it takes 121 MiB.
		if n := allocated() - before; n > 32<<20 {
			t.Errorf("%s: allocated %d bytes", export, n)
		}
	}
}

func allocated() uint64 {
	var s runtime.MemStats
	runtime.ReadMemStats(&s)
	return s.TotalAlloc
}

func TestDepthIsExact(t *testing.T) {
	const depth = 100
	h := newHost(t, wazero.NewRuntimeConfig())
	m := h.start(t, meter(t, read(t, "hostile.wasm"), rewrite.Options{MaxDepth: depth}))
	limited := m.ExportedFunction("limited")
	// limited(n) nests n+1 calls. There are many rounds, to show that a call leaves no depth for the next one.
	for range 3 * depth {
		if res, err := limited.Call(t.Context(), depth-1); err != nil || res[0] != depth-1 {
			t.Fatalf("%d nested calls: %v, %v", depth, res, err)
		}
	}
	if _, err := limited.Call(t.Context(), depth); !errors.Is(err, errDepth) {
		t.Errorf("%d nested calls: %v", depth+1, err)
	}
}

// TestCallsAreReset keeps an instance after its call was unwound.
func TestCallsAreReset(t *testing.T) {
	const depth = 100
	h := newHost(t, wazero.NewRuntimeConfig())
	m := h.start(t, meter(t, read(t, "hostile.wasm"), rewrite.Options{MaxDepth: depth, ExportGlobals: true}))
	limited, calls := m.ExportedFunction("limited"), m.ExportedGlobal(rewrite.CallsName)
	for range 3 {
		if _, err := limited.Call(t.Context(), depth); !errors.Is(err, errDepth) {
			t.Fatalf("%d nested calls: %v", depth+1, err)
		}
		if calls.Get() == 0 {
			t.Fatal("the depth is 0 after an unwound call")
		}
		calls.(api.MutableGlobal).Set(0)
		if _, err := limited.Call(t.Context(), depth-1); err != nil {
			t.Errorf("%d nested calls: %v", depth, err)
		}
		if n := calls.Get(); n != 0 {
			t.Errorf("depth %d between calls", n)
		}
	}
}

func TestEvery(t *testing.T) {
	tests := []struct {
		export  string
		arg     uint64
		charges int
		price   int // of each charge
	}{
		{"sum", 65535, 65536, 1},
		// The charges of the outer and the inner loop, and of the callee's loop. The entries are too short to have one.
		{"cube", 0, 100 + 100*100*(1+100), 1},
	}
	for _, test := range tests {
		for _, every := range []int{1, 2, 100, 5000} {
			h := newHost(t, wazero.NewRuntimeConfig())
			m := h.start(t, meter(t, read(t, "control.wasm"), rewrite.Options{Every: int32(every)}))
			if _, err := m.ExportedFunction(test.export).Call(t.Context(), test.arg); err != nil {
				t.Fatal(err)
			}
			// Two charges more fit between two yields: one uses up the rest of the counter, and the next one yields.
			if want := test.charges / ((every-2)/min(test.price, every) + 2); h.yields != want {
				t.Errorf("%s every %d: %d yields, want %d", test.export, every, h.yields, want)
			}
		}
	}
}
