package rewrite

import (
	"encoding/json"
	"fmt"
	"slices"
)

// Lowered is a module whose state a script keeps.
type Lowered struct {
	Code  []byte // an inner module
	Data  []byte // all data segments, one after another
	About []byte // JSON, for the script's global WebAssembly
}

// about tells the script how to use a lowered module. A door is a case of the only export, and a back is a case of the
// only import. The first slot has its number. A type is written in letters: see lettersOf.
type about struct {
	Imports  []linked               `json:"imports,omitempty"`
	Exports  []linked               `json:"exports,omitempty"`
	Backs    []back                 `json:"backs,omitempty"` // the imported functions come first
	Doors    []string               `json:"doors"`           // their types; "" if a script cannot pass the values
	Init     int                    `json:"init"`            // the door that gives the globals their first values
	Start    int                    `json:"start"`           // a door
	Memory   *extent                `json:"memory,omitempty"`
	Tables   []extent               `json:"tables,omitempty"`
	Entries  []int                  `json:"entries,omitempty"` // the door for each entry of a shared table of functions
	Changed  int                    `json:"changed"`           // the door that sets lowerer.changedGlobal
	Globals  map[uint32]globalDoors `json:"globals"`
	State    int                    `json:"state"`              // the number of mutable globals
	Segments [][2]int64             `json:"segments,omitempty"` // offset, or -1 if it is passive, and size
	Custom   []customSection        `json:"custom,omitempty"`
}

const noDoor = -1

// linked is an import or an export.
type linked struct {
	Module string `json:"module,omitempty"`
	Name   string `json:"name"`
	Kind   string `json:"kind"`
	Index  uint32 `json:"index"`
	Door   int    `json:"door"` // of an exported function
}

// back is an imported function, or an instruction that is left to the script.
type back struct {
	Type  string `json:"type"`
	Op    string `json:"op,omitempty"`
	Index uint32 `json:"index"` // of the table or the data segment
}

// extent describes a memory or a table as JavaScript does.
type extent struct {
	Initial uint32  `json:"initial"`
	Maximum *uint32 `json:"maximum,omitempty"`
	Element string  `json:"element,omitempty"`
}

const externTable, functionTable = "externref", "anyfunc"

func extentOf(l limits, typ byte) extent {
	e := extent{Initial: l.min, Element: map[byte]string{typeExternref: externTable, typeFuncref: functionTable}[typ]}
	if l.bounded {
		e.Maximum = &l.max
	}
	return e
}

type globalDoors struct {
	Get     int  `json:"get"`
	Set     int  `json:"set"`
	Mutable bool `json:"mutable"`
}

type customSection struct {
	Name string `json:"name"`
	Data []byte `json:"data"` // nil above maxCustom
}

// maxCustom is the size of the largest custom section that a script can read, in bytes.
const maxCustom = 4 << 10

// lowerer writes an inner module. Its functions are: the import, a stub for each original import, the original
// functions, a stub for each other back, one that traps, and the export. So each original index grows by one.
type lowerer struct {
	about
	m        *module
	doorCode [][]byte
	doorAt   map[string]int // by code
	backAt   map[back]int
	stubs    []funcType // of the backs
	entries  []uint32   // of the table of functions, as new indices; 0 is empty
	shared   bool       // the script sees that table
	detours  map[uint32]int
	err      error
}

// Lower turns a valid module into an inner module. An externref becomes an i32. Tables of them, data segments and the
// growth of the memory are left to the script. A host does not trust the result: see CheckInner.
func Lower(wasm []byte) (Lowered, error) {
	core, _, err := Strip(wasm)
	if err != nil {
		return Lowered{}, err
	}
	read, err := Read(core)
	if err != nil {
		return Lowered{}, err
	}
	m := read.m
	l := &lowerer{m: m, doorAt: map[string]int{}, backAt: map[back]int{}, detours: map[uint32]int{}}
	l.about = about{Start: noDoor, Changed: noDoor, Globals: map[uint32]globalDoors{}, Custom: customSections(wasm)}
	l.imports()
	for _, t := range m.tables {
		l.Tables = append(l.Tables, extentOf(t.limits, t.typ))
	}
	l.exports()
	l.table()
	if m.start >= 0 {
		l.Start = l.functionDoor(uint32(m.start))
	}
	if len(m.memories) > 0 {
		l.Memory = new(extentOf(m.memories[0].limits, 0))
	}
	out := Lowered{Data: l.data(), Code: l.encode()}
	if l.err != nil {
		return Lowered{}, l.err
	}
	if _, err := CheckInner(out.Code); err != nil {
		return Lowered{}, err
	}
	out.About, err = json.Marshal(l.about)
	return out, err
}

// refuse notes the first thing that cannot be lowered. It is named in the plural.
func (l *lowerer) refuse(format string, args ...any) {
	if l.err == nil {
		l.err = &FeatureError{fmt.Sprintf(format, args...)}
	}
}

func customSections(wasm []byte) (all []customSection) {
	secs, _ := split(wasm) // Strip has checked it
	for _, s := range secs {
		if s.id != secCustom {
			continue
		}
		r := s.reader()
		c := customSection{Name: r.name()}
		if r.left() <= maxCustom {
			c.Data = r.rest()
		}
		all = append(all, c)
	}
	return all
}

func (l *lowerer) imports() {
	r := l.m.items(secImport)
	var counts [kindTag]uint32
	for _, im := range l.m.imports {
		r.name()
		r.name()
		switch Kind(r.byte()) {
		case KindFunction:
			t := l.m.types[r.u32()]
			if !t.crosses() {
				l.refuse("imports of the type %s", Signature(t.params, t.results))
			}
			l.addBack(back{Type: t.letters()}, t)
		case KindTable:
			t := l.m.table(r)
			l.Tables = append(l.Tables, extentOf(t.limits, t.typ))
			l.shared = l.shared || t.typ == typeFuncref
		case KindMemory:
			l.m.limits(r)
		case KindGlobal:
			r.globalType()
			l.globalDoors(counts[KindGlobal])
		}
		l.Imports = append(l.Imports, linked{Module: im.Module, Name: im.Name, Kind: im.Kind.String(), Index: counts[im.Kind]})
		counts[im.Kind]++
	}
}

func (l *lowerer) exports() {
	for _, e := range l.m.outline().Exports {
		item := linked{Name: e.Name, Kind: e.Kind.String(), Index: e.Index}
		switch e.Kind {
		case KindFunction:
			item.Door = l.functionDoor(e.Index)
		case KindGlobal:
			l.globalDoors(e.Index)
		case KindTable:
			l.shared = l.shared || l.isTable(e.Index, functionTable)
		}
		l.Exports = append(l.Exports, item)
	}
}

func (l *lowerer) data() (all []byte) {
	for _, s := range l.m.data {
		at := int64(s.offset)
		if s.passive {
			at = -1
		} else if !s.constant {
			l.refuse(dynamicLinking)
		}
		all = append(all, s.init...)
		l.Segments = append(l.Segments, [2]int64{at, int64(len(s.init))})
	}
	return all
}

const dynamicLinking = "dynamically linked modules"

var zeroOf = map[byte][]byte{
	typeI32: {opI32Const, 0}, typeI64: {opI64Const, 0}, typeF32: {opF32Const, 4: 0}, typeF64: {opF64Const, 8: 0},
}

// globals returns the items of the section. An imported global becomes a mutable one, which the script sets once.
func (l *lowerer) globals() (items [][]byte) {
	addState := func(typ byte) {
		items = append(items, slices.Concat([]byte{typ, 1}, zeroOf[typ], []byte{opEnd}))
		l.State++
	}
	var init []byte
	r := l.m.items(secGlobal)
	for i, g := range l.m.globals {
		if !isNumber(g.typ) {
			l.refuse("globals of the type %s", typeNames[g.typ])
		}
		if g.imported && g.mutable {
			l.refuse("imports of mutable globals")
		}
		if !g.imported {
			r.globalType()
			value := l.m.copyConst(nil, r, l.m.refer)
			if !g.mutable && value[0] != opGlobalGet {
				items = append(items, append([]byte{g.typ, 0}, value...))
				continue
			}
			init = append(init, value[:len(value)-1]...)
			init = append(init, withIndex(opGlobalSet, uint32(i))...)
		}
		addState(g.typ)
	}
	if l.shared {
		addState(typeI32) // changedGlobal
		addState(typeI32) // entryGlobal
	}
	l.Init = l.door(funcType{}, init)
	return items
}

func (l *lowerer) encode() []byte {
	globals := l.globals()
	types := slices.Clone(l.m.types)
	addType := func(t funcType) uint32 {
		types = append(types, t)
		return uint32(len(types) - 1)
	}
	var funcs, bodies [][]byte
	add := func(typ uint32, body []byte) (index uint32) {
		funcs = append(funcs, appendU32(nil, typ))
		bodies = append(bodies, append(appendU32(nil, uint32(len(body))), body...))
		return uint32(len(funcs))
	}
	for n, typ := range l.m.funcImports {
		add(typ, l.stub(n))
	}
	for i := range l.m.funcs {
		add(l.m.funcs[i].typ, l.function(&l.m.funcs[i]))
	}
	for n := len(l.m.funcImports); n < len(l.Backs); n++ {
		add(addType(l.stubs[n]), l.stub(n))
	}
	trap := add(addType(funcType{}), trapBody)
	slotType := addType(innerType)
	enter := add(slotType, l.enter())

	out := []byte(Header)
	section := func(id byte, items ...[]byte) { out = appendSection(out, id, len(items), slices.Concat(items...)) }
	section(secType, l.plainTypes(types)...)
	section(secImport, append(appendName(appendName(nil, InnerImports), InnerBack), withIndex(byte(KindFunction), slotType)...))
	section(secFunction, funcs...)
	section(secTable, appendU32([]byte{typeFuncref, 0}, uint32(len(l.entries))))
	section(secMemory, []byte{0, 0})
	section(secGlobal, globals...)
	section(secExport, append(appendName(nil, InnerEnter), withIndex(byte(KindFunction), enter)...))
	section(secElement, l.elements(trap))
	section(secCode, bodies...)
	return out
}
