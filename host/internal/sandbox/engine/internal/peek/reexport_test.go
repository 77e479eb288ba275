package peek_test

import (
	"testing"

	"github.com/tetratelabs/wazero"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/peek"
)

// An import that a module exports again has no stack, and does not change how other functions are measured.
func TestStackOfAnExportedImport(t *testing.T) {
	if peek.Interprets(wazero.NewRuntimeConfig()) {
		t.Skip("the interpreter has one type for all functions")
	}
	r := wazero.NewRuntime(t.Context())
	defer r.Close(t.Context())
	if _, err := r.NewHostModuleBuilder("h").NewFunctionBuilder().WithFunc(func() {}).Export("i").Instantiate(t.Context()); err != nil {
		t.Fatal(err)
	}
	const module = "\x00asm\x01\x00\x00\x00" + // exports its import as i, and its function as f
		"\x01\x04\x01\x60\x00\x00" + "\x02\x07\x01\x01h\x01i\x00\x00" + "\x03\x02\x01\x00" +
		"\x07\x09\x02\x01i\x00\x00\x01f\x00\x01" + "\x0a\x04\x01\x02\x00\x0b"
	mod, err := r.Instantiate(t.Context(), []byte(module))
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"i", "f", "i"} {
		if size := peek.StackSize(mod.ExportedFunction(name)); (size > 0) != (name == "f") {
			t.Errorf("%s has a stack of %d bytes, want one only for f", name, size)
		}
	}
}
