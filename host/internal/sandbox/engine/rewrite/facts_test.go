package rewrite_test

import (
	"bytes"
	"errors"
	"reflect"
	"slices"
	"sync"
	"testing"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

func TestInspect(t *testing.T) {
	f := inspect(t, read(t, "state.wasm"))
	want := rewrite.Facts{
		Globals: []rewrite.Global{
			{Index: 0, Type: 0x7f, Export: "guesthand_host.global.0"},
			{Index: 2, Type: 0x7e, Export: "guesthand_host.global.2"},
			{Index: 3, Type: 0x7d, Export: "guesthand_host.global.3"},
			{Index: 4, Type: 0x7c, Export: "guesthand_host.global.4"},
		},
		Data: []rewrite.Segment{
			{Offset: 3, Init: []byte{7}},
			{Offset: 65532, Init: []byte("end.")},
			{Offset: 4, Init: []byte("after")},
		},
		Start: true, Alters: true,
	}
	if !reflect.DeepEqual(f.Facts, want) {
		t.Errorf("got  %+v\nwant %+v", f.Facts, want)
	}
	if f = inspect(t, read(t, "tables.wasm")); !f.Alters {
		t.Errorf("tables.wasm: %+v", f)
	}
	if f = inspect(t, read(t, "memory.wasm")); len(f.Data) != 0 || !f.Alters {
		t.Errorf("memory.wasm: %+v", f)
	}
}

func TestOutline(t *testing.T) {
	f := inspect(t, read(t, "tables.wasm"))
	imports := []rewrite.Import{
		{Module: "env", Name: "twice", Kind: rewrite.KindFunction, Type: "(i32) -> i32"},
		{Module: "env", Name: "base", Kind: rewrite.KindGlobal},
	}
	if !slices.Equal(f.Imports, imports) || f.Memory != nil || f.ImportedFunctions != 1 {
		t.Errorf("tables.wasm: %+v", f.Outline)
	}
	f = inspect(t, read(t, "state.wasm"))
	if *f.Memory != (rewrite.Memory{Min: 64 << 10, Max: 6 * 64 << 10}) {
		t.Errorf("state.wasm: memory %+v", *f.Memory)
	}
	if next := f.Export("next"); next == nil || next.Type != "() -> i32" || f.Export("absent") != nil {
		t.Errorf("state.wasm exports %+v", f.Exports)
	}
}

// An Outline also describes a module that is refused, up to the error.
func TestOutlineOfRefused(t *testing.T) {
	wasm := asm([]byte{1, 1, 0x60, 2, 0x7f, 0x7e, 0}, []byte{2, 1, 1, 'm', 1, 'n', 0, 0}, []byte{4, 1, 9, 0, 1})
	o, err := rewrite.ReadOutline(wasm)
	want := []rewrite.Import{{Module: "m", Name: "n", Type: "(i32, i64) -> ()"}}
	if !errors.Is(err, rewrite.ErrUnknown) || !slices.Equal(o.Imports, want) {
		t.Errorf("%v: %+v", err, o)
	}
	for _, wasm := range [][]byte{
		nil, asm(oneFunc), asm([]byte{2, 1, 1, 'm', 1, 'n', 0, 0}), asm(typeVoid, oneFunc, []byte{7, 1, 1, 'f', 0, 9}, oneBody),
	} {
		if o, err := rewrite.ReadOutline(wasm); err == nil || len(o.Imports)+len(o.Exports) > 0 {
			t.Errorf("%x: %v: %+v", wasm, err, o)
		}
	}
}

func TestReasons(t *testing.T) {
	imported := func(desc ...byte) []byte {
		return asm(append([]byte{2, 1, 1, 'm', 1, 'n'}, desc...))
	}
	many := []byte("\x00asm\x01\x00\x00\x00")
	globals := make([][]byte, 1025)
	for i := range globals {
		globals[i] = []byte{0x7f, 1, 0x41, 0, 0x0b}
	}
	many = addSection(many, 6, vector(globals))
	dropping := asm(typeVoid, oneFunc, []byte{5, 1, 0, 1}, []byte{12, 1}, []byte{10, 1, 5, 0, 0xfc, 9, 0, 0x0b}, []byte{11, 1, 1, 0})
	const none, restore, detaching = 0, 1, 2
	tests := []struct {
		name   string
		wasm   []byte
		first  int // the first step that is impossible; the later ones are impossible too
		reason string
	}{
		{"nothing", asm(), none, ""},
		{"table", imported(1, 0x70, 0, 1), restore, "the table m.n is imported"},
		{"memory", imported(2, 0, 1), restore, "the memory m.n is imported"},
		{"constant global", imported(3, 0x7f, 0), none, ""},
		{"global", imported(3, 0x7f, 1), restore, "mutable global 0 is imported"},
		{"vector", asm(append([]byte{6, 1, 0x7b, 1, 0xfd, 12}, append(make([]byte, 16), 0x0b)...)), restore, "mutable global 0 is not a number"},
		{"function reference", asm([]byte{6, 1, 0x70, 1, 0xd0, 0x70, 0x0b}), restore, "mutable global 0 is not a number"},
		{"constant reference", asm([]byte{6, 1, 0x6f, 0, 0xd0, 0x6f, 0x0b}), none, ""},
		{"many globals", many, restore, "it has 1025 mutable globals: at most 1024 can be restored"},
		{"data.drop", dropping, detaching, "data segments are used at run time"},
		{"data at an import", asm([]byte{2, 1, 1, 'm', 1, 'n', 3, 0x7f, 0}, []byte{5, 1, 0, 1}, []byte{11, 1, 0, 0x23, 0, 0x0b, 0}),
			detaching, "the offset of data segment 0 is imported"},
		{"data beyond the memory", asm([]byte{5, 1, 0, 0}, []byte{11, 1, 0, 0x41, 0, 0x0b, 1, 9}),
			detaching, "data segment 0 is outside the memory"},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			f := inspect(t, test.wasm)
			if test.first == restore && len(f.Globals) > 0 && f.Globals[0].Export != "" {
				t.Errorf("exports %+v", f.Globals[0])
			}
			for i, got := range [][]string{f.NoRestore, f.NoDetach} {
				var want []string
				if test.first != none && test.first <= i+1 {
					want = []string{test.reason}
				}
				if !slices.Equal(got, want) {
					t.Errorf("%d: got %q, want %q", i+1, got, want)
				}
			}
			if _, err := rewritten(test.wasm, rewrite.Options{Detach: true}); (err != nil) != (test.first != none) {
				t.Errorf("Detach: %v", err)
			}
		})
	}
}

// TestRead uses one module from several goroutines.
func TestRead(t *testing.T) {
	wasm := read(t, "state.wasm")
	m, err := rewrite.Read(wasm)
	if err != nil {
		t.Fatal(err)
	}
	want := meter(t, wasm, stateOptions)
	var group sync.WaitGroup
	for range 4 {
		group.Go(func() {
			if got, err := m.Meter(stateOptions); err != nil || !bytes.Equal(got, want) {
				t.Errorf("Meter differs: %v", err)
			}
			m.Facts()
		})
	}
	group.Wait()
}
