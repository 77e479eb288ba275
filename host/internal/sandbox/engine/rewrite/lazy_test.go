package rewrite_test

import (
	"bytes"
	"slices"
	"testing"

	"github.com/tetratelabs/wazero"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

func TestLazyTableKeepsCallsAndTraps(t *testing.T) {
	wasm := read(t, "lazy.wasm")
	lazy := meter(t, wasm, rewrite.Options{LazyTable: 5})
	if bytes.Equal(lazy, meter(t, wasm, rewrite.Options{LazyTable: 6})) {
		t.Fatal("a table of 5 entries is not filled lazily from 5 entries on")
	}
	for _, config := range []wazero.RuntimeConfig{wazero.NewRuntimeConfig(), wazero.NewRuntimeConfigInterpreter()} {
		h := newHost(t, config)
		plain, metered := h.start(t, wasm), h.start(t, lazy)
		for range 2 { // empty, then filled
			for entry := range uint64(66) {
				compare(t, plain, metered, "call", []uint64{entry, 7})
			}
		}
	}
}

// withTable returns a module that exports one function, () -> i32, as f. A table holds it 127 times.
func withTable(instrs ...byte) []byte {
	code := slices.Concat([]byte{0}, instrs, []byte{0x0b})
	m := addSection([]byte(rewrite.Header), 1, []byte{1, 0x60, 0, 1, 0x7f})
	m = addSection(m, 3, []byte{1, 0})
	m = addSection(m, 4, []byte{1, 0x70, 0, 127})
	m = addSection(m, 7, []byte{1, 1, 'f', 0, 0})
	m = addSection(m, 9, append([]byte{1, 0, 0x41, 0, 0x0b, 127}, make([]byte, 127)...))
	return addSection(m, 10, addSection(nil, 1, code)) // one body, with its size
}

func TestTableThatIsReadIsNotLazy(t *testing.T) {
	wasm := withTable(0x41, 3, 0x25, 0, 0xd1) // ref.is_null(table.get(3))
	m := newHost(t, wazero.NewRuntimeConfig()).start(t, meter(t, wasm, rewrite.Options{LazyTable: 1}))
	if call(t, m, "f")[0] != 0 {
		t.Error("the guest sees an empty entry")
	}
}
