package rewrite_test

import (
	"slices"
	"testing"

	"github.com/tetratelabs/wazero"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

// A guest cannot fill the host's heap with references to functions.
func TestReferencesTakeNoMemory(t *testing.T) {
	many := slices.Repeat([]byte{0xd2, 0, 0x1a}, 1000) // drop(ref.func 0)
	wasm := withTable(append(many, 0xd2, 0, 0xd1)...)  // ref.is_null(ref.func 0)
	m := newHost(t, wazero.NewRuntimeConfig()).start(t, meter(t, wasm, rewrite.Options{}))
	allocations := testing.AllocsPerRun(10, func() {
		if call(t, m, "f")[0] != 0 {
			t.Error("the reference is null")
		}
	})
	if allocations > 500 {
		t.Errorf("%v allocations for 1000 references", allocations)
	}
}
