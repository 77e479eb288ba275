package rewrite_test

import (
	"bytes"
	"context"
	"errors"
	"testing"

	"github.com/tetratelabs/wazero"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

// compiles returns wazero's error for the module.
func compiles(ctx context.Context, wasm []byte) error {
	rt := wazero.NewRuntimeWithConfig(ctx, wazero.NewRuntimeConfigInterpreter())
	defer rt.Close(ctx)
	_, err := rt.CompileModule(ctx, wasm)
	return err
}

func known(err error) bool {
	return errors.Is(err, rewrite.ErrMalformed) || errors.Is(err, rewrite.ErrUnknown)
}

func addSeeds(f *testing.F) {
	f.Helper()
	for _, wasm := range modules(f) {
		f.Add(wasm)
	}
	for seed := range uint64(5) {
		f.Add(generate(randomChoices(seed)))
	}
	f.Add(asm())
	f.Add(asm(typeVoid, oneFunc, oneBody))
	f.Add(body(0x03, 0x40, 0x41, 0, 0x0d, 0, 0x0b, 0xfc, 0x0b, 0))
}

// FuzzMeter checks modules that wazero accepts: Read must know them, and wazero must accept them metered too.
// Invalid modules must stay invalid.
func FuzzMeter(f *testing.F) {
	addSeeds(f)
	f.Fuzz(func(t *testing.T, wasm []byte) {
		core, _, err := rewrite.Strip(wasm)
		if err != nil {
			if !known(err) {
				t.Fatalf("undocumented kind of error: %v", err)
			}
			return
		}
		sameVerdict(t, core)
	})
}

// keepsValid fails unless wazero accepts the module in every form that Facts allows. Modules that wazero does
// not accept in the first place are ignored.
func keepsValid(t *testing.T, core []byte) {
	t.Helper()
	module, err := rewrite.Read(core)
	if errors.Is(err, rewrite.ErrMalformed) || compiles(t.Context(), core) != nil {
		return
	}
	if err != nil {
		t.Fatalf("wazero accepts it, but Read does not: %v", err)
	}
	accepted := func(what string, wasm []byte, err error) {
		t.Helper()
		if err == nil {
			err = compiles(t.Context(), wasm)
		}
		if err != nil {
			t.Fatalf("%s: %v", what, err)
		}
	}
	o := rewrite.Options{Every: 3, MaxDepth: 10, ExportGlobals: true, LazyTable: 1}
	out, err := rewritten(core, o)
	accepted("exported", out, err)
	o.Detach = true
	out, err = rewritten(core, o)
	if len(module.Facts().NoDetach) == 0 {
		accepted("detached", out, err)
	} else if !errors.Is(err, rewrite.ErrInexact) {
		t.Fatalf("detached in spite of %q: %v", module.Facts().NoDetach, err)
	}
}

// FuzzState checks the forms of modules with keepsValid.
func FuzzState(f *testing.F) {
	addSeeds(f)
	f.Fuzz(func(t *testing.T, wasm []byte) {
		if core, _, err := rewrite.Strip(wasm); err == nil {
			keepsValid(t, core)
		}
	})
}

// FuzzStrip checks that Strip removes only custom sections, and that stripping again changes nothing.
func FuzzStrip(f *testing.F) {
	addSeeds(f)
	f.Fuzz(func(t *testing.T, wasm []byte) {
		core, sections, err := rewrite.Strip(wasm)
		if err != nil {
			if !known(err) {
				t.Fatalf("undocumented kind of error: %v", err)
			}
			return
		}
		if len(core) > len(wasm) || len(sections) == 0 && len(core) != len(wasm) {
			t.Fatalf("%d bytes became %d", len(wasm), len(core))
		}
		again, none, err := rewrite.Strip(core)
		if err != nil || len(none) != 0 || !bytes.Equal(again, core) {
			t.Fatalf("a second time: %d sections, %v", len(none), err)
		}
	})
}
