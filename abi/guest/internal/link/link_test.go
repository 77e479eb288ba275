package link

import (
	"bytes"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/tetratelabs/wazero"

	"github.com/guesthand/guesthand/host/loopbacktest"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

// Where the small interpreter has its variables.
const modulesAt, aritiesAt, counterAt = 16, 20, 24

// interpreter exports the function seven, whose wrapper returns 8. handle(n) calls the function of the nth module.
func interpreter() []byte {
	returns := signature{results: "\x7f"}
	m := &module{
		types:     []signature{returns},
		functions: []signature{returns, returns, {"\x7f", "\x7f"}},
		code: [][]byte{{0, opConst, 7, opEnd}, {0, opConst, 8, opEnd},
			{0, opConst, modulesAt, 0x28, 2, 0, 0x20, 0, opConst, 8, 0x6c, opAdd, 0x28, 2, 4, opCallIndirect, 0, 0, opEnd}},
		table:   []int{0, 1},
		pages:   1,
		globals: []*global{{1, 1000}, {0, modulesAt}, {0, aritiesAt}, {0, counterAt}},
		exports: map[string]symbol{
			"seven": {index: 0}, "__wrap_seven": {index: 1}, "handle": {index: 2}, "memory": {kind: kindMemory},
			"linked_modules": {kind: kindGlobal, index: 1}, "linked_arities": {kind: kindGlobal, index: 2},
			"counter": {kind: kindGlobal, index: 3},
		},
	}
	return m.encode()
}

// The globals of a small library.
const stackPointer, memoryBase, tableBase, counterAddress, sevenAddress = 0, 1, 2, 3, 4

// shared returns a library whose module m runs these instructions. Its data is a pointer, and the byte 42 that it points
// to. Function 0 is imported, and its table has a function that returns 5. Its constructor adds 1 to the counter.
func shared(instructions ...byte) []byte {
	name := func(s string) string { return string(appendSized(nil, []byte(s))) }
	list := func(entries ...string) []byte {
		return append(appendNumber(nil, len(entries)), strings.Join(entries, "")...)
	}
	body := func(code ...byte) string { return name("\x00" + string(code) + "\x0b") }
	global := func(from, field string) string { return name(from) + name(field) + "\x03\x7f\x01" }
	wasm := []byte(header)
	for id, section := range [][]byte{
		customSection: []byte(name("dylink.0") + "\x01" + name("\x08\x02\x01\x00") + "\x04" + name("\x01\x03env\x05maybe\x01")),
		typeSection:   list("\x60\x00\x00", "\x60\x00\x01\x7f"),
		importSection: list("\x03env\x05seven\x00\x01", global("env", "__stack_pointer"), global("env", "__memory_base"),
			global("env", "__table_base"), global("GOT.mem", "counter"), global("GOT.func", "seven"),
			"\x03env\x06memory\x02\x00\x01"),
		functionSection: list("\x01", "\x01", "\x00", "\x00"),
		exportSection: list(name("PyInit_m")+"\x00\x01", name("__wasm_apply_data_relocs")+"\x00\x03",
			name("__wasm_call_ctors")+"\x00\x04"),
		elementSection: list("\x00\x23\x02\x0b\x01\x02"),
		codeSection: list(body(instructions...), body(opConst, 5),
			body(opGlobalGet, memoryBase, opGlobalGet, memoryBase, opConst, 4, opAdd, opStore, 2, 0),
			body(opGlobalGet, counterAddress, opGlobalGet, counterAddress, opLoadByte, 0, 0, opConst, 1, opAdd, opStoreByte, 0, 0)),
		dataSection: list("\x00\x23\x01\x0b" + name("\x00\x00\x00\x00\x2a")),
	} {
		if section != nil {
			wasm = appendSized(append(wasm, byte(id)), section)
		}
	}
	return wasm
}

func changed(wasm []byte, old, new string) []byte {
	return bytes.ReplaceAll(wasm, []byte(old), []byte(new))
}

var working = map[string]struct {
	wasm []byte
	want uint64
}{
	"an import gets the wrapper": {shared(opCall, 0), 8},
	"own function":               {shared(opCall, 2), 5},
	"own table":                  {shared(opGlobalGet, tableBase, opCallIndirect, 1, 0), 5},
	"a function has one address": {shared(opGlobalGet, sevenAddress), 2},
	"a missing weak symbol":      {changed(shared(opGlobalGet, sevenAddress), "seven", "maybe"), 0},
	"a relocated pointer":        {shared(opGlobalGet, memoryBase, 0x28, 2, 0, opLoadByte, 0, 0), 42},
	"the stack":                  {shared(opGlobalGet, stackPointer), 1000},
	"constructors run once":      {shared(opGlobalGet, counterAddress, opLoadByte, 0, 0), 1},
	"a block with a type":        {shared(opBlock, 1, opConst, 3, opEnd), 3},
	"operands like a call":       {shared(0x43, opCall, 0, 0, 0, 0xbc), opCall},
}

func TestMergedCodeRuns(t *testing.T) {
	runtime := wazero.NewRuntimeWithConfig(t.Context(), wazero.NewRuntimeConfigInterpreter())
	defer runtime.Close(t.Context())
	for name, tc := range working {
		// The other library is sorted first, and has the same symbols.
		wasm, err := Merge(interpreter(), []Library{{"b.m", tc.wasm}, {"a.m", shared(opUnreachable)}})
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		instance, err := runtime.Instantiate(t.Context(), wasm)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		for range 2 {
			if got, err := instance.ExportedFunction("handle").Call(t.Context(), 1); err != nil || got[0] != tc.want {
				t.Errorf("%s: got %v (%v), want %d", name, got, err, tc.want)
			}
		}
		if exports := instance.ExportedFunctionDefinitions(); len(exports) != 1 {
			t.Errorf("%s: the module exports %d functions, want only handle", name, len(exports))
		}
	}
}

var refused = map[string][]byte{
	"not a module":                  []byte("\x7fELF"),
	"not a shared library":          interpreter(),
	"unexpected end":                shared()[:100],
	`lacks "eight, eight"`:          changed(shared(), "seven", "eight"),
	`lacks "seven with this type"`:  changed(shared(), "seven\x00\x01", "seven\x00\x00"),
	"does not export PyInit_m":      changed(shared(), "PyInit_m", "PyInit_n"),
	"returns a module":              changed(shared(), "PyInit_m\x00\x01", "PyInit_m\x00\x04"),
	"shared memory":                 changed(shared(), "memory\x02\x00", "memory\x02\x03"),
	"must fit into 64 MiB":          changed(shared(), "\x08\x02\x01\x00", "\x08\x20\x01\x00"),
	"segment lies outside":          changed(shared(), "\x08\x02\x01\x00", "\x04\x02\x01\x00"),
	"relocations: one lies outside": changed(shared(), "\x36\x02\x00", "\x36\x02\x05"),
	"index 9 is not below 5":        shared(opCall, 9),
	"to change a global":            shared(opGlobalSet, memoryBase),
	"compile without exceptions":    shared(0x06),
}

func TestRefusals(t *testing.T) {
	for want, wasm := range refused {
		if _, err := Merge(interpreter(), []Library{{"a.m", wasm}}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Merge() = %v, want %q", err, want)
		}
	}
}

// Whatever a library holds, it is refused, or the result can be read and has the interpreter's code and data untouched.
func FuzzMerge(f *testing.F) {
	for _, tc := range working {
		f.Add(tc.wasm)
	}
	for _, wasm := range refused {
		f.Add(wasm)
	}
	base := interpreter()
	plain, err := read(base)
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, library []byte) {
		before := slices.Clone(library)
		wasm, err := Merge(base, []Library{{"a.m", library}})
		if !bytes.Equal(library, before) {
			t.Fatal("Merge has changed its input")
		}
		if err != nil {
			return
		}
		merged, err := read(wasm)
		if err != nil {
			t.Fatalf("the result cannot be read: %v", err)
		}
		if !slices.EqualFunc(merged.code[:len(plain.code)], plain.code, bytes.Equal) || len(merged.imports) > 0 {
			t.Error("the interpreter's code or imports have changed")
		}
		for _, s := range merged.data {
			if (s.at < pageSize && s.at != modulesAt && s.at != aritiesAt) || s.at+len(s.data) > merged.pages*pageSize {
				t.Errorf("%d bytes lie at %d, outside the libraries' pages", len(s.data), s.at)
			}
		}
	})
}
