package rewrite

import (
	"fmt"
	"slices"
)

// linker merges instances of core modules into one module with one memory.
//
// An engine writes the segments of an instance, and runs its start function, before it makes the next instance. The merged
// module has all segments written first. That is the same unless a start function uses the place of a later module's segment,
// and linkers give each module a place of its own.
type linker struct {
	types     []string // as in the type section
	typeIndex map[string]uint32
	imports   map[Import]*entity // from the host
	instances []*instance
	tables    []table
	globals   []*entity
	starts    []*entity // the start functions of the instances
	start     *entity   // that of the merged module
	memory    *entity
	elems     uint32
	segments  uint32

	live     []*entity // the functions that the result has
	declared []*entity // the functions that code refers to
}

// entity is a function, table, memory or global of the merged module.
type entity struct {
	kind  Kind
	index uint32 // a function gets it when the module is encoded
	name  string

	typ      uint32                // of a function, in the merged module
	host     *Import               // of an imported function
	body     func(d []byte) []byte // appends a defined function's locals and instructions
	live     bool
	declared bool

	global  global
	initial func(d []byte) []byte // appends a global's constant expression
}

// instance is a core module whose imports are resolved.
type instance struct {
	*module
	spaces              [kindTag][]*entity // by Kind
	typeIndex           []uint32
	firstElem, firstSeg uint32
	// prologues has a function that gets the first parameter of a defined function, before that one runs.
	prologues map[*function]*entity
	err       error // the first fault of its code
}

// resolver finds what an import stands for.
type resolver func(Import) (*entity, error)

func newLinker() *linker {
	return &linker{typeIndex: map[string]uint32{}, imports: map[Import]*entity{}, memory: &entity{kind: KindMemory}}
}

// intern returns the index of a type in the merged module.
func (l *linker) intern(t funcType) uint32 {
	key := string(appendBytes(appendBytes([]byte{0x60}, t.params), t.results))
	i, known := l.typeIndex[key]
	if !known {
		i = uint32(len(l.types))
		l.typeIndex[key] = i
		l.types = append(l.types, key)
	}
	return i
}

func (l *linker) funcType(typ uint32) funcType {
	r := &reader{b: []byte(l.types[typ]), pos: 1}
	return funcType{params: r.valTypes(), results: r.valTypes()}
}

func (l *linker) signature(typ uint32) string {
	t := l.funcType(typ)
	return Signature(t.params, t.results)
}

// untyped is the type of a function that takes the type of its first import.
const untyped = ^uint32(0)

// fromHost returns a function that the merged module imports.
func (l *linker) fromHost(im Import) *entity {
	if l.imports[im] == nil {
		l.imports[im] = &entity{kind: KindFunction, typ: untyped, host: &im, name: im.Name}
	}
	return l.imports[im]
}

func (l *linker) addGlobal(g global, initial func([]byte) []byte) *entity {
	e := &entity{kind: KindGlobal, index: uint32(len(l.globals)), global: g, initial: initial}
	l.globals = append(l.globals, e)
	return e
}

// addI32 adds a global of the type i32.
func (l *linker) addI32(value uint32, mutable bool) *entity {
	v := number{opI32Const, int64(int32(value))}
	g := global{typ: typeI32, mutable: mutable}
	if !mutable {
		g.value = v
	}
	return l.addGlobal(g, v.appendTo)
}

func (l *linker) addTable(t table) *entity {
	l.tables = append(l.tables, t)
	return &entity{kind: KindTable, index: uint32(len(l.tables) - 1)}
}

// instantiate adds a core module.
func (l *linker) instantiate(wasm []byte, resolve resolver) (*instance, error) {
	m, err := parseLinked(wasm, func(im Import) number {
		if e, err := resolve(im); err == nil { // an error comes again below
			return e.global.value
		}
		return number{}
	})
	if err != nil {
		return nil, err
	}
	in := &instance{module: m, firstElem: l.elems, firstSeg: l.segments, prologues: map[*function]*entity{}}
	l.instances = append(l.instances, in)
	l.elems += uint32(m.elems)
	l.segments += uint32(len(m.data))
	for _, t := range m.types {
		in.typeIndex = append(in.typeIndex, l.intern(t))
	}
	for _, im := range m.imports {
		e, err := resolve(im)
		if err == nil {
			err = l.checkImport(in, im, e)
		}
		if err != nil {
			return nil, err
		}
		in.spaces[im.Kind] = append(in.spaces[im.Kind], e)
	}
	l.define(in)
	in.readNames(wasm)
	if m.start >= 0 {
		l.starts = append(l.starts, in.spaces[KindFunction][m.start])
	}
	return in, nil
}

// checkImport checks what an instance gets for its next import. The validation of the merged module checks the rest.
func (l *linker) checkImport(in *instance, im Import, e *entity) error {
	if e.kind != im.Kind {
		return fmt.Errorf("the import %.200s.%.200s is a %s, but gets a %s: %w", im.Module, im.Name, im.Kind, e.kind, ErrMalformed)
	}
	if im.Kind != KindFunction {
		return nil
	}
	declared := in.typeIndex[in.funcImports[len(in.spaces[KindFunction])]]
	if e.typ == untyped {
		e.typ = declared
	}
	if e.typ != declared {
		return refusef("the import %.200s is declared as %.200s: its type is %.200s", e.name, l.signature(declared), l.signature(e.typ))
	}
	return nil
}

// define adds what a module defines.
func (l *linker) define(in *instance) {
	add := func(e *entity) { in.spaces[e.kind] = append(in.spaces[e.kind], e) }
	for i := range in.funcs {
		f := &in.funcs[i]
		add(&entity{kind: KindFunction, typ: in.typeIndex[f.typ], body: func(d []byte) []byte { return l.relocate(d, in, f) }})
	}
	for _, t := range in.tables {
		add(l.addTable(t))
	}
	if slices.ContainsFunc(in.memories, func(m memory) bool { return !m.imported }) {
		add(l.memory)
	}
	r := in.items(secGlobal)
	for _, g := range in.globals[len(in.globals)-in.globalDefs:] {
		r.bytes(2)
		start := r.pos
		in.constExpr(r)
		expr := r.b[start:r.pos]
		add(l.addGlobal(g, func(d []byte) []byte { return l.relocateConst(d, in, &reader{b: expr}) }))
	}
}

// exported returns the exports of an instance by their names.
func (in *instance) exported() (map[string]*entity, error) {
	all := make(map[string]*entity, len(in.exports))
	for _, e := range in.exports {
		if e.kind == kindTag || int64(e.index) >= int64(len(in.spaces[e.kind])) {
			return nil, fmt.Errorf("the exported %s %d does not exist: %w", e.kind, e.index, ErrMalformed)
		}
		all[(&reader{b: e.name}).name()] = in.spaces[e.kind][e.index]
	}
	return all, nil
}

// readNames names the functions that a module defines, for traps and profiles. A damaged section names fewer of them.
func (in *instance) readNames(wasm []byte) {
	secs, _ := split(wasm) // parse has checked it
	for _, s := range secs {
		r := s.reader()
		if s.id != secCustom || r.name() != nameSection {
			continue
		}
		r = functionNamesOf(r.rest())
		for n := r.count(2); n > 0 && r.err == nil; n-- {
			i, name := r.index(in.allFuncs(), "function"), r.name()
			if r.err == nil && int(i) >= len(in.funcImports) {
				in.spaces[KindFunction][i].name = name
			}
		}
	}
}
