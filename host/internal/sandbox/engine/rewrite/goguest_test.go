package rewrite_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/tetratelabs/wazero"

	"github.com/guesthand/guesthand/host/internal/base/programtest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

var buildGo = sync.OnceValues(func() ([]byte, error) { return programtest.Guest("testdata/goguest", programtest.Library) })

func goGuest(t testing.TB) []byte {
	t.Helper()
	wasm, err := buildGo()
	if err != nil {
		t.Fatal(err)
	}
	core, _, err := rewrite.Strip(wasm)
	if err != nil {
		t.Fatal(err)
	}
	return core
}

// goOptions are the options of all tests with the Go guest.
var goOptions = rewrite.Options{Every: 100, MaxDepth: 10000, LazyTable: 1}

// TestGo compiles the Go guest only twice, once plain and once optimized and metered, because compiling takes
// most of the time. Their memories must stay equal, or recorded runs would not replay.
func TestGo(t *testing.T) {
	wasm := goGuest(t)
	h := newHost(t, wazero.NewRuntimeConfig())
	faster, _ := optimized(t, wasm, rewrite.GoCode)
	metered := meter(t, faster, goOptions)
	m := h.start(t, metered)
	t.Run("results", func(t *testing.T) {
		plain := h.start(t, wasm)
		for range 200 { // enough garbage for a collection
			compare(t, plain, m, "json_work", nil)
		}
		for _, n := range []uint64{1, 200} {
			compare(t, plain, m, "sum", []uint64{n})
		}
		if h.yields == 0 {
			t.Error("never yielded")
		}
	})
	t.Run("loop", func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
		defer cancel()
		if _, err := m.ExportedFunction("spin").Call(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("ended with %v", err)
		}
	})
	t.Run("recursion", func(t *testing.T) {
		m := h.start(t, metered)
		if _, err := m.ExportedFunction("deep").Call(t.Context()); !errors.Is(err, errDepth) {
			t.Errorf("ended with %v", err)
		}
	})
}

// TestGoKeepsState compares all forms of the Go guest, as TestTreeKeepsResults does with the guests in the
// repository.
func TestGoKeepsState(t *testing.T) { differ(t, goGuest(t), 1000) }
