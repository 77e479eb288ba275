package rewrite_test

import (
	"bytes"
	"slices"
	"testing"

	"github.com/tetratelabs/wazero"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

// meterFor meters a module as a host on amd64 does, or as one on another processor.
func meterFor(t *testing.T, amd64 bool, core []byte) []byte {
	t.Helper()
	m, err := rewrite.Read(core)
	if err != nil {
		t.Fatal(err)
	}
	m.RepairSelects(amd64)
	wasm, err := m.Meter(rewrite.Options{MaxDepth: 100})
	if err != nil {
		t.Fatal(err)
	}
	return wasm
}

// ternaryModule exports f, which runs code on two values and an i32. Its loop makes Meter add a local of its own.
func ternaryModule(typ byte, code ...byte) []byte {
	body := slices.Concat([]byte{0, 0x03, 0x40, 0x0b, 0x20, 0, 0x20, 1, 0x20, 2}, code, []byte{0x0b})
	wasm := addSection([]byte(rewrite.Header), 1, []byte{1, 0x60, 3, typ, typ, tI32, 1, typ})
	wasm = addSection(wasm, 3, []byte{1, 0})
	wasm = addSection(wasm, 7, []byte{1, 1, 'f', 0, 0})
	return addSection(wasm, 10, slices.Concat([]byte{1, byte(len(body))}, body))
}

func TestReplacedSelectsKeepEachBit(t *testing.T) {
	// A signalling NaN, a negative quiet one, -0, and the smallest number.
	for typ, values := range map[byte][]uint64{
		tF32: {0x7f800001, 0xffc12345, 1 << 31, 1},
		tF64: {0x7ff0000000000001, 0xfff8000012345678, 1 << 63, 1},
	} {
		for _, code := range [][]byte{{0x1b}, {0x1c, 1, typ}} {
			core, original := ternaryModule(typ, code...), append([]byte{0x20, 1, 0x20, 2}, code...)
			wasm := meterFor(t, true, core)
			if bytes.Contains(wasm, original) {
				t.Errorf("the select %x of the type %#x is still in the module", code, typ)
			}
			if !bytes.Contains(meterFor(t, false, core), original) {
				t.Errorf("the select %x of the type %#x is replaced on other processors, which only makes it slower", code, typ)
			}
			f := newHost(t, wazero.NewRuntimeConfig()).start(t, wasm).ExportedFunction("f")
			for n, first := range values {
				second := values[(n+1)%len(values)]
				for condition, want := range map[uint64]uint64{0: second, 1: first, 1 << 31: first} {
					got, err := f.Call(t.Context(), first, second, condition)
					if err != nil {
						t.Fatal(err)
					}
					if typ == tF32 {
						got[0] = uint64(uint32(got[0]))
					}
					if got[0] != want {
						t.Errorf("select(%#x, %#x, %#x) = %#x, want %#x", first, second, condition, got[0], want)
					}
				}
			}
		}
	}
}

// The package processortest shows that these repairs give right results.
func TestOnlyFragileInstructionsAreIsolated(t *testing.T) {
	const tV128, drop = 0x7b, 0x1a
	for name, c := range map[string]struct {
		core, instruction []byte
		isolated          bool
	}{
		"select of vectors":  {ternaryModule(tV128, 0x1b), []byte{0x1b}, true},
		"select of integers": {ternaryModule(tI64, 0x1b), []byte{0x1b}, false},
		"copysign":           {ternaryModule(tF64, drop, 0xa6), []byte{0xa6}, true},
		"f64.add":            {ternaryModule(tF64, drop, 0xa0), []byte{0xa0}, false},
		"i64x2.mul":          {ternaryModule(tV128, drop, 0xfd, 0xd5, 1), []byte{0xfd, 0xd5, 1}, true},
		"i64x2.add":          {ternaryModule(tV128, drop, 0xfd, 0xce, 1), []byte{0xfd, 0xce, 1}, false},
	} {
		empty := []byte{0x02, 0x40, 0x0b}
		if got := bytes.Contains(meterFor(t, true, c.core), slices.Concat(empty, c.instruction, empty)); got != c.isolated {
			t.Errorf("%s: isolated is %t, want %t", name, got, c.isolated)
		}
	}
}
