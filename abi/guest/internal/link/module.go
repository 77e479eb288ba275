package link

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
)

const (
	header   = "\x00asm\x01\x00\x00\x00"
	pageSize = 1 << 16
	i32      = 0x7f
	funcref  = 0x70
)

const (
	customSection = iota
	typeSection
	importSection
	functionSection
	tableSection
	memorySection
	globalSection
	exportSection
	startSection
	elementSection
	codeSection
	dataSection
	dataCountSection
)

// The kinds of imports and exports.
const (
	kindFunction = iota
	kindTable
	kindMemory
	kindGlobal
)

// module is what wasm-ld writes: it has one memory, and one table that one segment fills.
type module struct {
	types      []signature
	rawImports []byte
	imports    []symbol
	functions  []signature // with the imported ones
	pages      int
	globals    []*global // with the imported ones
	exports    map[string]symbol
	start      []int // no function, or one
	table      []int // functions; the interpreter's first one has the address 1
	code       [][]byte
	data       []segment
	custom     [][]byte
}

// signature has a byte for each type.
type signature struct{ params, results string }

type symbol struct {
	from, name string
	kind       byte
	index      int // of a function or global
}

type global struct {
	mutable byte
	value   int
}

type segment struct {
	at   int
	data []byte
}

func read(wasm []byte) (*module, error) {
	rest, ok := bytes.CutPrefix(wasm, []byte(header))
	if !ok {
		return nil, errors.New("it is not a module of WebAssembly")
	}
	m := &module{exports: map[string]symbol{}}
	all := &reader{rest: rest}
	var last byte
	for all.more() {
		id := all.byte()
		r := &reader{rest: all.sized()}
		if id != customSection && id != dataCountSection {
			if id <= last {
				r.fail("it is out of order")
			}
			last = id
		}
		m.readSection(id, r)
		if r.err != nil {
			all.fail("section %d: %w", id, r.err)
		}
	}
	if own := len(m.functions) - len(m.imported(kindFunction)); all.err == nil && own != len(m.code) {
		return nil, fmt.Errorf("it has %d functions, but code for %d", own, len(m.code))
	}
	return m, all.err
}

func (m *module) imported(kind byte) []symbol {
	return slices.DeleteFunc(slices.Clone(m.imports), func(s symbol) bool { return s.kind != kind })
}

func (m *module) readSection(id byte, r *reader) {
	switch id {
	case customSection:
		m.custom = append(m.custom, r.rest)
	case startSection:
		m.start = []int{m.functionIndex(r)}
	case tableSection, dataCountSection: // they follow from the segments
	case importSection:
		m.rawImports = r.rest
		fallthrough
	default:
		for range r.each {
			m.readEntry(id, r)
		}
	}
}

func (m *module) readEntry(id byte, r *reader) {
	switch id {
	case typeSection:
		expect(r, 0x60, "a type that is not a function")
		m.types = append(m.types, signature{r.name(), r.name()})
	case importSection:
		m.readImport(r)
	case functionSection:
		m.functions = append(m.functions, pick(r, m.types))
	case memorySection:
		m.pages = minimum(r)
	case globalSection:
		expect(r, i32, "a global that is not an i32")
		m.globals = append(m.globals, &global{r.byte(), offset(r)})
	case exportSection:
		m.readExport(r)
	case elementSection:
		expect(r, 0, "a passive segment")
		if offset(r) > 1 || m.table != nil {
			r.fail("the table must have one segment, at its start")
		}
		for range r.each {
			m.table = append(m.table, m.functionIndex(r))
		}
	case codeSection:
		m.code = append(m.code, r.sized())
	case dataSection:
		expect(r, 0, "a passive segment, as for threads,")
		m.data = append(m.data, segment{offset(r), r.sized()})
	default:
		r.fail("exceptions and later features are not supported")
	}
}

func (m *module) readImport(r *reader) {
	s := symbol{from: r.name(), name: r.name(), kind: r.byte()}
	switch s.kind {
	case kindFunction:
		s.index = len(m.functions)
		m.functions = append(m.functions, pick(r, m.types))
	case kindTable:
		expect(r, funcref, "a table of other things than functions")
		minimum(r)
	case kindMemory:
		minimum(r)
	case kindGlobal:
		expect(r, i32, "a global that is not an i32")
		s.index = len(m.globals)
		m.globals = append(m.globals, &global{mutable: r.byte()})
	default:
		r.fail("%q needs exceptions, which are not supported", s.name)
	}
	m.imports = append(m.imports, s)
}

func (m *module) readExport(r *reader) {
	s := symbol{name: r.name(), kind: r.byte(), index: r.number()}
	switch s.kind {
	case kindFunction:
		entry(r, m.functions, s.index)
	case kindGlobal:
		entry(r, m.globals, s.index)
	}
	m.exports[s.name] = s
}

// export returns the index of an exported function or global.
func (m *module) export(kind byte, name string) (index int, ok bool) {
	s, ok := m.exports[name]
	return s.index, ok && s.kind == kind
}

func (m *module) functionIndex(r *reader) int {
	i := r.number()
	entry(r, m.functions, i)
	return i
}

func expect(r *reader, want byte, otherwise string) {
	if r.byte() != want {
		r.fail("%s is not supported", otherwise)
	}
}

// minimum reads the limits of a memory or table.
func minimum(r *reader) int {
	flags, least := r.byte(), r.number()
	if flags == 1 {
		r.number()
	} else if flags != 0 {
		r.fail("shared memory and 64-bit addresses are not supported")
	}
	return least
}

// offset reads a constant, or a library's base, which counts as 0.
func offset(r *reader) int {
	op, v := r.byte(), int32(r.signed())
	if (op != opConst && op != opGlobalGet) || r.byte() != opEnd || v < 0 {
		r.fail("a computed or negative offset is not supported")
	}
	if op == opGlobalGet {
		return 0
	}
	return int(v)
}

// typeIndex adds the type if it is new.
func (m *module) typeIndex(s signature) int {
	if i := slices.Index(m.types, s); i >= 0 {
		return i
	}
	m.types = append(m.types, s)
	return len(m.types) - 1
}

func (m *module) encode() []byte {
	functions := vector(m.functions[len(m.functions)-len(m.code):], func(b []byte, s signature) []byte {
		return appendNumber(b, m.typeIndex(s))
	})
	tableSize := appendNumber(nil, 1+len(m.table))
	wasm := []byte(header)
	for id, body := range [][]byte{
		typeSection: vector(m.types, func(b []byte, s signature) []byte {
			return appendSized(appendSized(append(b, 0x60), []byte(s.params)), []byte(s.results))
		}),
		importSection:   m.rawImports,
		functionSection: functions,
		tableSection:    slices.Concat([]byte{1, funcref, 1}, tableSize, tableSize),
		memorySection:   appendNumber([]byte{1, 0}, m.pages),
		globalSection: vector(m.globals, func(b []byte, g *global) []byte {
			return append(appendConstant(append(b, i32, g.mutable), g.value), opEnd)
		}),
		exportSection: vector(slices.Sorted(maps.Keys(m.exports)), func(b []byte, name string) []byte {
			return appendNumber(append(appendSized(b, []byte(name)), m.exports[name].kind), m.exports[name].index)
		}),
		elementSection: append([]byte{1, 0, opConst, 1, opEnd}, vector(m.table, appendNumber)...),
		codeSection:    vector(m.code, appendSized),
		dataSection: vector(m.data, func(b []byte, s segment) []byte {
			return appendSized(append(appendConstant(append(b, 0), s.at), opEnd), bytes.TrimRight(s.data, "\x00"))
		}),
	} {
		if body != nil {
			wasm = appendSized(append(wasm, byte(id)), body)
		}
	}
	for _, body := range m.custom {
		wasm = appendSized(append(wasm, customSection), body)
	}
	return wasm
}
