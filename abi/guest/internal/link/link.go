// Package link merges Python's extension modules into the interpreter. Each is a shared library, as WebAssembly's tool
// conventions describe it (dylink.0). The result is an ordinary module, which a host checks like any other.
//
// The interpreter's code is copied unchanged. Libraries see what it exports, but not each other.
package link

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Bounds of the result.
const (
	maxData    = 64 << 20 // bytes of memory at the start
	maxTypes   = 4096
	maxModules = 256 // in one library
)

// Library is a shared library.
type Library struct {
	// Module is the full name of a module in it, such as lxml.etree. Its other modules belong to the same package.
	Module string
	Wasm   []byte
}

// linker is the interpreter, with the libraries so far.
type linker struct {
	*module
	end       int         // of the data. Libraries lie behind the interpreter's pages, and malloc grows behind them.
	addresses map[int]int // of functions. Each has only one, because Python compares them.
	inittab   []byte      // for each module, the addresses of its name and its function
}

// Merge returns the interpreter with the libraries, and with only those exports that a host calls. The order of the
// libraries does not matter, so that handlers with the same ones share their machine code.
func Merge(interpreter []byte, libraries []Library) ([]byte, error) {
	m, err := read(interpreter)
	if err != nil {
		return nil, fmt.Errorf("the interpreter: %w", err)
	}
	l := &linker{module: m, end: m.pages * pageSize, addresses: map[int]int{}}
	for i, f := range m.table {
		l.addresses[f] = 1 + i
	}
	byName := func(a, b Library) int { return cmp.Compare(a.Module, b.Module) }
	for _, lib := range slices.SortedFunc(slices.Values(libraries), byName) {
		if err := l.add(lib); err != nil {
			return nil, fmt.Errorf("link %s: %w", lib.Module, err)
		}
	}
	if len(libraries) > 0 {
		if err := l.announce(); err != nil {
			return nil, err
		}
	}
	l.hideSymbols()
	l.pages = (l.end + pageSize - 1) / pageSize
	return l.encode(), nil
}

// announce sets the variables of the interpreter's linked.c.
func (l *linker) announce() error {
	arities := []byte{0}
	for _, f := range l.table {
		arities = append(arities, byte(len(l.functions[f].params)))
	}
	if err := l.point("linked_arities", arities); err != nil {
		return err
	}
	return l.point("linked_modules", append(l.inittab, make([]byte, 8)...))
}

// point makes a variable of the interpreter, which is NULL, point to data.
func (l *linker) point(variable string, data []byte) error {
	g, ok := l.export(kindGlobal, variable)
	if !ok {
		return fmt.Errorf("the interpreter does not export %s", variable)
	}
	pointer := binary.LittleEndian.AppendUint32(nil, uint32(l.place(data, 4)))
	l.data = append(l.data, segment{l.globals[g].value, pointer})
	return nil
}

// hideSymbols removes the exports for libraries. The addresses of data among them are the last globals.
func (l *linker) hideSymbols() {
	for _, s := range l.exports {
		if s.kind == kindGlobal {
			l.globals = l.globals[:min(s.index, len(l.globals))]
		}
	}
	maps.DeleteFunc(l.exports, func(name string, _ symbol) bool {
		return !slices.Contains([]string{"memory", "_initialize", "handle"}, name) && !strings.HasPrefix(name, "guesthand_")
	})
}

// place puts data into the memory, and returns its address.
func (l *linker) place(data []byte, align int) int {
	at := (l.end + align - 1) &^ (align - 1)
	l.end = at + len(data)
	l.data = append(l.data, segment{at, data})
	return at
}

// define adds a function, and returns its index.
func (l *linker) define(s signature, body []byte) int {
	l.functions = append(l.functions, s)
	l.code = append(l.code, body)
	return len(l.functions) - 1
}

func (l *linker) addressOf(function int) int {
	if l.addresses[function] == 0 {
		l.table = append(l.table, function)
		l.addresses[function] = len(l.table)
	}
	return l.addresses[function]
}

// function finds what a library imports. It gets the same wrappers as the interpreter's own code. That includes the
// clock and random numbers, for which Rust calls WASI itself.
func (l *linker) function(s symbol) (index int, ok bool) {
	switch s.from {
	case "env", "GOT.func":
		if index, ok := l.export(kindFunction, "__wrap_"+s.name); ok {
			return index, true
		}
		return l.export(kindFunction, s.name)
	case "wasi_snapshot_preview1":
		if index, ok := l.export(kindFunction, "__wrap___wasi_"+s.name); ok {
			return index, true
		}
	}
	for _, i := range l.imports {
		if i.from == s.from && i.name == s.name {
			return i.index, true
		}
	}
	return 0, false
}
