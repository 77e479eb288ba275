package rewrite_test

import (
	"hash/maphash"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

// Moving memory in portions has the same result as moving it at once, also if the ranges overlap. If a part is
// outside the memory, nothing is written. The guest yields before each portion.
func TestPortions(t *testing.T) {
	const size, portion = 5 << 20, 1 << 20
	wasm := read(t, "moves.wasm")
	h := newHost(t, wazero.NewRuntimeConfig())
	plain, metered := h.start(t, wasm), h.start(t, meter(t, wasm, rewrite.Options{Every: math.MaxInt32}))
	show := func(m api.Module, export string, args ...uint64) (uint64, string) {
		if _, err := m.ExportedFunction("scatter").Call(t.Context()); err != nil {
			t.Fatal(err)
		}
		h.yields = 0
		_, err := m.ExportedFunction(export).Call(t.Context(), args...)
		memory, _ := m.Memory().Read(0, size)
		return maphash.Bytes(hashSeed, memory), firstLine(err)
	}
	check := func(export string, args ...uint64) {
		t.Helper()
		want, wantErr := show(plain, export, args...)
		got, err := show(metered, export, args...)
		if got != want || err != wantErr {
			t.Errorf("%s%x: %x, %q; at once %x, %q", export, args, got, err, want, wantErr)
		}
		if portions := int(args[2]-1) / portion; wantErr == "" && args[2] > 0 && h.yields != portions {
			t.Errorf("%s of %#x bytes yields %d times, want %d", export, args[2], h.yields, portions)
		}
	}
	for _, n := range []uint64{0, 1, portion - 1, portion, portion + 1, 3*portion + 5, size - 100, size} {
		for _, export := range []string{"fill", "copy"} {
			check(export, 0, 0, n)
			check(export, 0, 77, n)
			check(export, 77, 0, n)
			check(export, size-n, 0, n)
			check(export, size-n+1, 0, n)
			check(export, 0, size-n, n)
			check(export, 0, size-n+1, n)
			check(export, 0xffffff00, 3, n)
			check(export, 3, 0xffffff00, n)
		}
	}
	check("fill", 5, 9, 0xffffffff)
	check("copy", 5, 9, 0xffffffff)
	r := rand.New(rand.NewPCG(1, 2))
	for range 30 {
		check("copy", r.Uint64N(size/2), r.Uint64N(size/2), r.Uint64N(size/2))
	}
}
