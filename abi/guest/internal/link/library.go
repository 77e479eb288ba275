package link

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// library is a shared library, and what its indices become.
type library struct {
	*module
	into         *linker
	memory       segment
	tableBase    int
	weak         map[string]bool // imports that may be missing
	newTypes     []int
	newFunctions []int
	stack        *global // the only global that does not become a constant
}

func (l *linker) add(source Library) error {
	m, err := read(source.Wasm)
	if err != nil {
		return err
	}
	if len(l.types)+len(m.types) > maxTypes {
		return fmt.Errorf("the module would have more than %d types of functions", maxTypes)
	}
	lib := &library{module: m, into: l, weak: map[string]bool{}}
	for _, t := range m.types {
		lib.newTypes = append(lib.newTypes, l.typeIndex(t))
	}
	for _, step := range []func() error{lib.placeData, lib.resolve, lib.relocate, lib.copyCode} {
		if err := step(); err != nil {
			return err
		}
	}
	return lib.register(source.Module)
}

// readInfo reads the section dylink.0. It returns the size of the library's data, and its alignment as a power of two.
func (lib *library) readInfo() (size, align int, err error) {
	const memoryInfo, importInfo, weakBinding = 1, 4, 1
	all := &reader{}
	if len(lib.custom) > 0 {
		all.rest = lib.custom[0]
	}
	if all.name() != "dylink.0" {
		return 0, 0, errors.New("it is not a shared library: compile it with -fPIC, and link it with -shared")
	}
	for all.more() {
		id := all.byte()
		r := &reader{rest: all.sized()}
		switch id {
		case memoryInfo:
			size = r.number()
			align = r.number()
		case importInfo:
			for range r.each {
				_, name, flags := r.name(), r.name(), r.number()
				lib.weak[name] = flags&weakBinding != 0
			}
		}
		if r.err != nil {
			all.fail("dylink.0: %w", r.err)
		}
	}
	return size, align, all.err
}

func (lib *library) placeData() error {
	size, align, err := lib.readInfo()
	if err != nil {
		return err
	}
	if size > maxData-lib.into.end || align > 16 {
		return fmt.Errorf("the static data of all libraries must fit into %d MiB, aligned to at most a page", maxData>>20)
	}
	data := make([]byte, size)
	for _, s := range lib.data {
		if s.at > size-len(s.data) {
			return errors.New("a segment lies outside its data")
		}
		copy(data[s.at:], s.data)
	}
	lib.memory = segment{lib.into.place(data, 1<<align), data}
	return nil
}

// resolve numbers the functions, fills the table, and gives the imported globals their values.
func (lib *library) resolve() error {
	l := lib.into
	imports := lib.imported(kindFunction)
	lib.newFunctions = make([]int, len(imports))
	for _, s := range lib.functions[len(imports):] {
		lib.newFunctions = append(lib.newFunctions, l.define(s, nil))
	}
	var missing []string
	for _, s := range imports {
		f, ok := lib.function(s)
		switch want := lib.functions[s.index]; {
		case !ok && lib.weak[s.name]:
			f = l.define(want, []byte{0, opUnreachable, opEnd})
		case !ok:
			missing = append(missing, s.name)
		case l.functions[f] != want:
			missing = append(missing, s.name+" with this type")
		}
		lib.newFunctions[s.index] = f
	}
	lib.fillTable()
	for _, s := range lib.imported(kindGlobal) {
		if s.name == "__stack_pointer" {
			lib.stack = lib.globals[s.index]
		} else if address, ok := lib.address(s); ok {
			lib.globals[s.index].value = address
		} else if !lib.weak[s.name] {
			missing = append(missing, s.name)
		}
	}
	if missing != nil {
		return fmt.Errorf("the interpreter lacks %.1000q; link that into the library", strings.Join(missing, ", "))
	}
	return nil
}

func (lib *library) fillTable() {
	l := lib.into
	lib.tableBase = 1 + len(l.table)
	for _, old := range lib.table {
		f := lib.newFunctions[old]
		l.table = append(l.table, f)
		if l.addresses[f] == 0 {
			l.addresses[f] = len(l.table)
		}
	}
}

// defined returns the index of a function that the library exports and has the code of.
func (lib *library) defined(name string) (index int, ok bool) {
	index, ok = lib.export(kindFunction, name)
	return index, ok && index >= len(lib.functions)-len(lib.code)
}

// function returns the new index of an import. Without -Bsymbolic, a library also imports its own symbols.
func (lib *library) function(s symbol) (index int, ok bool) {
	if f, ok := lib.defined(s.name); ok {
		return lib.newFunctions[f], true
	}
	return lib.into.function(s)
}

// address returns the value of an imported global.
func (lib *library) address(s symbol) (address int, ok bool) {
	switch {
	case s.name == "__memory_base":
		return lib.memory.at, true
	case s.name == "__table_base":
		return lib.tableBase, true
	case s.from == "GOT.func":
		if f, ok := lib.function(s); ok {
			return lib.into.addressOf(f), true
		}
	case s.from == "GOT.mem":
		if g, ok := lib.export(kindGlobal, s.name); ok {
			return lib.memory.at + lib.globals[g].value, true
		}
		if g, ok := lib.into.export(kindGlobal, s.name); ok {
			return lib.into.globals[g].value, true
		}
	}
	return 0, false
}

// register adds the library's modules to the interpreter's built-in modules.
func (lib *library) register(module string) error {
	l := lib.into
	parent := module[:strings.LastIndex(module, ".")+1]
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(lib.exports)), func(name string) bool {
		return !strings.HasPrefix(name, "PyInit_")
	})
	if name := "PyInit_" + module[len(parent):]; !slices.Contains(names, name) {
		return fmt.Errorf("it does not export %s", name)
	}
	if len(names) > maxModules {
		return fmt.Errorf("it has more than %d modules", maxModules)
	}
	construct := lib.construct()
	for _, name := range names {
		f, ok := lib.defined(name)
		if !ok || lib.functions[f] != (signature{results: "\x7f"}) {
			return fmt.Errorf("%q must be a function that returns a module", name)
		}
		body := slices.Concat([]byte{0}, construct, lib.call(f), []byte{opEnd})
		text := l.place([]byte(parent+strings.TrimPrefix(name, "PyInit_")+"\x00"), 1)
		l.inittab = binary.LittleEndian.AppendUint32(l.inittab, uint32(text))
		l.inittab = binary.LittleEndian.AppendUint32(l.inittab, uint32(l.addressOf(l.define(lib.functions[f], body))))
	}
	return nil
}

// construct returns instructions that run the library's constructors, unless they have run.
func (lib *library) construct() []byte {
	for _, name := range []string{"__wasm_call_ctors", "_initialize"} {
		if f, ok := lib.defined(name); ok && lib.functions[f] == (signature{}) {
			done := appendConstant(nil, lib.into.place([]byte{0}, 1))
			return slices.Concat(
				done, []byte{opLoadByte, 0, 0, opIsZero, opIf, emptyBlock},
				done, []byte{opConst, 1, opStoreByte, 0, 0},
				lib.call(f), []byte{opEnd})
		}
	}
	return nil
}

func (lib *library) call(f int) []byte { return appendNumber([]byte{opCall}, lib.newFunctions[f]) }
