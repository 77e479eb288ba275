package rewrite_test

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"

	"github.com/guesthand/guesthand/host/internal/base/wasmsection"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

// testAdapter has 1 byte of data, and no table.
func testAdapter(t testing.TB) []byte {
	return wasmsection.Append(read(t, "flatten/adapter.wasm"), "dylink.0", []byte{1, 4, 1, 0, 0, 0})
}

func flatten(t testing.TB, wasm []byte) []byte {
	t.Helper()
	flat, err := rewrite.Flatten(wasm, testAdapter(t))
	if err != nil {
		t.Fatal(err)
	}
	return flat
}

// notesOf calls an export of a metered module, and returns what the test's adapter has reported. The call may trap.
func notesOf(t *testing.T, flat []byte, export string, args ...uint64) (notes []uint32) {
	t.Helper()
	h := newHost(t, wazero.NewRuntimeConfigInterpreter())
	_, err := h.rt.NewHostModuleBuilder("test").NewFunctionBuilder().
		WithFunc(func(_ context.Context, n uint32) { notes = append(notes, n) }).Export("note").Instantiate(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	m, err := h.rt.InstantiateWithConfig(t.Context(), meter(t, flat, rewrite.Options{}), wazero.NewModuleConfig().WithStartFunctions())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := m.ExportedFunction(export).Call(t.Context(), args...); err != nil && !strings.Contains(err.Error(), "unreachable") {
		t.Fatal(err)
	}
	return notes
}

func TestFlattenLinksModules(t *testing.T) {
	flat := flatten(t, read(t, "flatten/linked.wasm"))
	want := []uint32{702, 703, 704, 705, 706, 707, 708, 709, 711, 712, 742, 751, 901}
	if got := notesOf(t, flat, "_start"); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	core, sections, err := rewrite.Strip(flat)
	if err != nil {
		t.Fatal(err)
	}
	outline, err := rewrite.ReadOutline(core)
	if err != nil {
		t.Fatal(err)
	}
	if len(outline.Imports) != 1 || *outline.Memory != (rewrite.Memory{Min: 2 * rewrite.PageSize}) {
		t.Errorf("it imports %v and has the memory %v; want only test.note, and one page more without a maximum", outline.Imports, outline.Memory)
	}
	if names := sections["name"]; !bytes.Contains(names, []byte("seven")) || bytes.Contains(names, []byte("unused")) {
		t.Errorf("the names are %q; want those of the functions that can run", names)
	}
	facts := "wasi:cli/run\nwasi:cli/environment.get-arguments\nwasi:cli/stdout.get-stdout"
	if got := string(sections[rewrite.FlattenedSection]); got != facts {
		t.Errorf("the facts are %q, want %q", got, facts)
	}
	if rewrite.NeedsFlattening(flat) {
		t.Error("it would be flattened again")
	}
}

// The host calls NeedsFlattening in its own process, where no limit would stop it.
func TestNeedsFlatteningKeepsNoImports(t *testing.T) {
	others := [][]byte{{0, 0, 0, 0}, {0, 0, 1, 0x70, 0, 1}, {0, 0, 2, 1, 1, 2}, {0, 0, 3, 0x7f, 0}} // one of each kind
	last := slices.Concat(text("wasi:cli/exit"), text("exit"), []byte{0, 0})
	wasm := append(asm(typeVoid), list(2, append(slices.Repeat(others, 50_000), last)...)...)
	allocations := testing.AllocsPerRun(1, func() {
		if !rewrite.NeedsFlattening(wasm) {
			t.Error("the last import was not found")
		}
	})
	if allocations > 10 {
		t.Errorf("it allocates %v times, want at most 10", allocations)
	}
}

func TestFlattenKeepsExitCodes(t *testing.T) {
	flat := flatten(t, read(t, "flatten/exits.wasm"))
	for export, want := range map[string][]uint32{
		"exit":       {812, 901},
		"exit_if":    {901},
		"exit_other": {901},
	} {
		if got := notesOf(t, flat, export, 12); !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", export, got, want)
		}
	}
	if got, want := notesOf(t, flat, "_start"), []uint32{733, 812, 901}; !slices.Equal(got, want) {
		t.Errorf("a return from main: got %v, want %v", got, want)
	}
	// The parameter of a function with another name may be a count of errors.
	const exit = 4
	named := wasmsection.Append(read(t, "flatten/exits.wasm"), "name", list(1, append([]byte{exit}, text("finish")...)))
	if got, want := notesOf(t, flatten(t, named), "exit", 12), []uint32{901}; !slices.Equal(got, want) {
		t.Errorf("a function that is not named _Exit: got %v, want %v", got, want)
	}
}

func TestFlattenKeepsCustomSections(t *testing.T) {
	for _, name := range []string{"flatten/linked.wasm", "flatten/exits.wasm"} {
		wasm := wasmsection.Append(read(t, name), ".debug_line", []byte("of the old offsets"))
		wasm, err := rewrite.WithSection(wasm, "guesthand.samples", []byte("kept"))
		if err != nil {
			t.Fatal(err)
		}
		_, sections, err := rewrite.Strip(flatten(t, wasm))
		if err != nil || string(sections["guesthand.samples"]) != "kept" || sections[".debug_line"] != nil {
			t.Errorf("%s: sections %q, %v", name, sections, err)
		}
	}
}

// The generated modules have most instructions.
func TestFlattenKeepsResults(t *testing.T) {
	compared := 0
	for seed := range uint64(*generated) {
		// The adapter's page changes the memory's size. So memory.size becomes a constant, and memory.grow a count of zeros.
		core := bytes.ReplaceAll(generate(randomChoices(seed)), []byte{0x41, 1, 0x40, 0}, []byte{0x41, 1, 0x67, 1})
		core = bytes.ReplaceAll(core, []byte{0x3f, 0}, []byte{0x41, 0})
		l := newLab(t, core)
		flat, err := rewrite.Flatten(core, testAdapter(t))
		if l == nil || err != nil && strings.Contains(err.Error(), "only functions can be imported") {
			continue
		} else if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		var results [2][]string
		for i, wasm := range [][]byte{core, flat} {
			in, err := l.instantiate(meter(t, wasm, rewrite.Options{MaxDepth: 100}), nil)
			if err != nil || in.initialize() != nil {
				break
			}
			for _, s := range l.script(in.m) {
				res, err := in.call(s.export, s.args...)
				if err != nil { // the adapter's page moves the end of the memory
					break
				}
				results[i] = append(results[i], fmt.Sprint(s.export, res))
			}
		}
		if !slices.Equal(results[0], results[1][:min(len(results[0]), len(results[1]))]) {
			t.Errorf("seed %d: got %q, want %q", seed, results[1], results[0])
		}
		compared += len(results[0])
	}
	if compared < *generated {
		t.Errorf("only %d calls were compared", compared)
	}
}

func TestExtendedConstants(t *testing.T) {
	wasm := read(t, "flatten/extended.wasm")
	module, err := rewrite.Read(wasm)
	if err != nil {
		t.Fatal(err)
	}
	if facts := module.Facts(); len(facts.NoDetach) > 0 || len(facts.Data) != 1 || facts.Data[0].Offset != 16 {
		t.Errorf("it gets no image: %+v", facts)
	}
	m, err := newHost(t, wazero.NewRuntimeConfigInterpreter()).rt.Instantiate(t.Context(), meter(t, wasm, rewrite.Options{LazyTable: 1}))
	if err != nil {
		t.Fatal(err)
	}
	got, err := m.ExportedFunction("values").Call(t.Context())
	if want := []uint64{api.EncodeU32(0x80000005), 3<<32 - 1, 42, 7}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
}

// FuzzFlatten looks for panics, also in the steps that follow. A valid core module must stay valid.
func FuzzFlatten(f *testing.F) {
	f.Add(generate(randomChoices(1)))
	for _, name := range []string{"linked", "exits", "extended"} {
		f.Add(read(f, "flatten/"+name+".wasm"))
	}
	for _, test := range componentRefusals {
		f.Add(test.wasm)
	}
	adapter := testAdapter(f)
	f.Fuzz(func(t *testing.T, wasm []byte) {
		rewrite.NeedsFlattening(wasm)
		rewrite.LacksData(wasm)
		flat, err := rewrite.Flatten(wasm, adapter)
		if err != nil {
			if rewrite.Explain(err) == "" {
				t.Fatal("no explanation")
			}
			return
		}
		if len(flat) > 4*len(wasm)+4<<10 {
			t.Fatalf("%d bytes became %d", len(wasm), len(flat))
		}
		core, _, err := rewrite.Strip(flat)
		if err != nil {
			t.Fatalf("the sections of the result are damaged: %v", err)
		}
		_, _ = rewritten(core, rewrite.Options{MaxDepth: 10, ExportGlobals: true, LazyTable: 1}) // it may be invalid
		if _, err := rewritten(wasm, rewrite.Options{}); err == nil && compiles(t.Context(), wasm) == nil {
			if err := compiles(t.Context(), core); err != nil {
				t.Fatalf("the module was valid before: %v", err)
			}
		}
	})
}
