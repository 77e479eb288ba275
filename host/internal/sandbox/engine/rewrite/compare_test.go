package rewrite_test

import (
	"bytes"
	"slices"
	"testing"

	"github.com/tetratelabs/wazero"
)

// Each function compares the "and" of its first two parameters with zero, and branches on the result.
func TestComparisonsOfAnAndWithZero(t *testing.T) {
	for typ, ops := range map[byte]struct{ and, constant, first byte }{tI32: {0x71, 0x41, 0x46}, tI64: {0x83, 0x42, 0x51}} {
		and, zero := []byte{0x20, 0, 0x20, 1, ops.and}, []byte{ops.constant, 0}
		for name, operands := range map[string][]byte{
			"zero first":        slices.Concat(zero, and),
			"zero last":         slices.Concat(and, zero),
			"padded zero":       slices.Concat(and, []byte{ops.constant, 0x80, 0}),
			"both from locals":  slices.Concat(and, []byte{0x21, 1}, zero, []byte{0x21, 0, 0x20, 0, 0x20, 1}),
			"zero from a local": slices.Concat(and, zero, []byte{0x22, 0}),
		} {
			for op := ops.first; op < ops.first+10; op++ {
				core := ternaryModule(typ, slices.Concat([]byte{0x1a, 0x1a, 0x1a}, operands,
					[]byte{op, 0x04, typ, ops.constant, 1, 0x05, ops.constant, 2, 0x0b})...)
				wasm := meterFor(t, true, core)
				// Only the other processor may have the fault.
				if divided := bytes.Contains(wasm, []byte{0x02, 0x40, 0x0b, op}); divided != (op >= ops.first+2) {
					t.Errorf("%s, %#x: the comparison begins a block: %t", name, op, divided)
				}
				compiled := newHost(t, wazero.NewRuntimeConfig()).start(t, wasm).ExportedFunction("f")
				interpreted := newHost(t, wazero.NewRuntimeConfigInterpreter()).start(t, core).ExportedFunction("f")
				for _, value := range []uint64{0, 1, 1 << 31, 1<<32 - 1, 1 << 63} {
					if typ == tI32 {
						value = uint64(uint32(value))
					}
					got, err := compiled.Call(t.Context(), value, value, 0)
					want, _ := interpreted.Call(t.Context(), value, value, 0)
					if err != nil || !slices.Equal(got, want) {
						t.Errorf("%s, %#x of %#x = %v, %v, want %v", name, op, value, got, err, want)
					}
				}
			}
		}
	}
}

func TestOtherComparisonsStayInTheirBlock(t *testing.T) {
	const and, less, drop = 0x71, 0x49, 0x1a
	for name, code := range map[string][]byte{
		"without an and":  {drop, less},
		"with a constant": {drop, and, 0x41, 5, less},
		"after a branch":  {drop, and, 0x20, 2, 0x0d, 0, 0x20, 1, less},
	} {
		if bytes.Contains(meterFor(t, true, ternaryModule(tI32, code...)), []byte{0x02, 0x40, 0x0b, less}) {
			t.Errorf("%s: the comparison begins a block, which only makes it slower", name)
		}
	}
}
