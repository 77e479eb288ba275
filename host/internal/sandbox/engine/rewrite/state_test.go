package rewrite_test

import (
	"bytes"
	"context"
	"slices"
	"testing"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"
	"github.com/tetratelabs/wazero/experimental"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

// imageMemory is a memory that begins with the contents of the image.
type imageMemory struct{ image, b []byte }

func (m *imageMemory) Allocate(uint64, uint64) experimental.LinearMemory { return m }

func (m *imageMemory) Reallocate(size uint64) []byte {
	grown := make([]byte, size)
	if m.b == nil {
		copy(grown, m.image)
	} else if copy(grown, m.b); len(m.b) < len(m.image) {
		copy(grown[len(m.b):], m.image[len(m.b):])
	}
	m.b = grown
	return m.b
}

func (m *imageMemory) Free() {}

// startOn instantiates a module on a memory that already holds the image. It calls no functions.
func (h *host) startOn(ctx context.Context, t testing.TB, wasm, image []byte) api.Module {
	t.Helper()
	ctx = experimental.WithMemoryAllocator(ctx, &imageMemory{image: image})
	m, err := h.rt.InstantiateWithConfig(ctx, wasm,
		wazero.NewModuleConfig().WithName("").WithStartFunctions())
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func inspect(t testing.TB, wasm []byte) facts {
	t.Helper()
	outline, err := rewrite.ReadOutline(wasm)
	if err != nil {
		t.Fatal(err)
	}
	m, err := rewrite.Read(wasm)
	if err != nil {
		t.Fatal(err)
	}
	return facts{m.Facts(), outline}
}

// facts is everything that the package says about a module.
type facts struct {
	rewrite.Facts
	rewrite.Outline
}

// rewritten reads a module and returns the result of Meter.
func rewritten(core []byte, o rewrite.Options) ([]byte, error) {
	m, err := rewrite.Read(core)
	if err != nil {
		return nil, err
	}
	return m.Meter(o)
}

// dataImage is the memory after the data segments were written.
func dataImage(f facts) []byte {
	var image []byte
	for _, s := range f.Data {
		end := int(s.Offset) + len(s.Init)
		image = append(image, make([]byte, max(0, end-len(image)))...)
		copy(image[s.Offset:], s.Init)
	}
	return image
}

// state is an instance's state, without the bytes of its memory.
type state struct {
	pages   uint32
	globals []uint64
}

// stateOf reads an instance's state through the exports that Options.ExportGlobals adds.
func stateOf(f facts, m api.Module) (s state, image []byte) {
	for _, g := range f.Globals {
		s.globals = append(s.globals, m.ExportedGlobal(g.Export).Get())
	}
	if f.Memory != nil {
		b, _ := m.Memory().Read(0, m.Memory().Size())
		s.pages, image = m.Memory().Size()>>16, slices.Clone(b)
	}
	return s, image
}

// restore returns an instance to a state. The size of its memory must be the same.
func restore(t testing.TB, f facts, m api.Module, s state, image []byte) {
	t.Helper()
	for i, g := range f.Globals {
		m.ExportedGlobal(g.Export).(api.MutableGlobal).Set(s.globals[i])
	}
	if f.Memory != nil && (m.Memory().Size()>>16 != s.pages || !m.Memory().Write(0, image)) {
		t.Fatalf("memory of %d bytes, want %d pages", m.Memory().Size(), s.pages)
	}
}

func call(t testing.TB, m api.Module, export string, args ...uint64) []uint64 {
	t.Helper()
	res, err := m.ExportedFunction(export).Call(t.Context(), args...)
	if err != nil {
		t.Fatalf("%s: %v", export, err)
	}
	return res
}

var stateOptions = rewrite.Options{Every: 3, MaxDepth: 100, ExportGlobals: true}

// next calls the functions that change most of state.wasm, and returns everything that they show.
func next(t testing.TB, m api.Module) []uint64 {
	t.Helper()
	return slices.Concat(call(t, m, "next"), call(t, m, "nan"), call(t, m, "late"),
		[]uint64{m.ExportedGlobal("shown").Get(), m.ExportedGlobal("fixed").Get()})
}

// TestState starts a module, and continues from its state in two ways: in the same instance after restoring it,
// and in a detached one.
func TestState(t *testing.T) {
	wasm := read(t, "state.wasm")
	f := inspect(t, wasm)
	if len(f.NoRestore)+len(f.NoDetach) > 0 {
		t.Fatalf("%q, %q", f.NoRestore, f.NoDetach)
	}
	h := newHost(t, wazero.NewRuntimeConfig())
	plain := h.start(t, wasm)
	kept := h.start(t, meter(t, wasm, stateOptions))
	s, image := stateOf(f, kept)
	want := [][]uint64{next(t, plain), next(t, plain)}
	again := func(name string, m api.Module) {
		t.Helper()
		for _, w := range want {
			if got := next(t, m); !slices.Equal(got, w) {
				t.Errorf("%s: %x, want %x", name, got, w)
			}
		}
		if a := m.ExportedGlobal(rewrite.AlteredName).Get(); a != 0 {
			t.Errorf("%s: altered is %d", name, a)
		}
	}
	again("kept", kept)
	restore(t, f, kept, s, image)
	again("restored", kept)

	o := stateOptions
	o.Detach = true
	detached := meter(t, wasm, o)
	first := h.startOn(t.Context(), t, detached, dataImage(f))
	call(t, first, rewrite.StartName)
	call(t, first, "_initialize")
	if own, ownImage := stateOf(f, first); !slices.Equal(own.globals, s.globals) || !bytes.Equal(ownImage, image) {
		t.Errorf("detached: starts with %x, want %x", own, s)
	}
	again("detached", first)
	later := h.startOn(t.Context(), t, detached, image)
	later.Memory().Grow(s.pages - uint32(f.Memory.Min>>16))
	restore(t, f, later, s, image)
	again("detached, later", later)
}

// TestAltered calls functions that alter state which a host cannot restore, one for each such instruction.
func TestAltered(t *testing.T) {
	instructions := map[string][]byte{
		"table.set":  {0x41, 0, 0xd0, 0x70, 0x26, 0},
		"table.init": {0x41, 0, 0x41, 0, 0x41, 0, 0xfc, 12, 0, 0},
		"table.copy": {0x41, 0, 0x41, 0, 0x41, 0, 0xfc, 14, 0, 0},
		"table.grow": {0xd0, 0x70, 0x41, 0, 0xfc, 15, 0, 0x1a},
		"table.fill": {0x41, 0, 0xd0, 0x70, 0x41, 0, 0xfc, 17, 0},
		"elem.drop":  {0xfc, 13, 0},
		"data.drop":  {0xfc, 9, 0},
	}
	h := newHost(t, wazero.NewRuntimeConfig())
	for name, instrs := range instructions {
		entry := slices.Concat([]byte{0}, instrs, []byte{0x0b})
		wasm := asm(typeVoid, oneFunc, []byte{4, 1, 0x70, 0, 1}, []byte{5, 1, 0, 1},
			append([]byte{7, 1, 1}, "f\x00\x00"...),
			[]byte{9, 1, 1, 0, 0}, []byte{12, 1},
			slices.Concat([]byte{10, 1, byte(len(entry))}, entry), []byte{11, 1, 1, 0})
		if !inspect(t, wasm).Alters {
			t.Errorf("%s: Alters is false", name)
		}
		m := h.start(t, meter(t, wasm, stateOptions))
		altered := m.ExportedGlobal(rewrite.AlteredName)
		if altered == nil || altered.Get() != 0 {
			t.Fatalf("%s: altered from the start: %v", name, altered)
		}
		if call(t, m, "f"); altered.Get() != 1 {
			t.Errorf("%s does not show", name)
		}
	}
}
