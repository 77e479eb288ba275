package rewrite

import (
	"bytes"
	"fmt"
	"strings"
)

// Header is how a core module of version 1 begins.
const Header = "\x00asm\x01\x00\x00\x00"

// Section ids. They have the order of the format, except for dataCount, which comes before code.
const (
	secCustom byte = iota
	secType
	secImport
	secFunction
	secTable
	secMemory
	secGlobal
	secExport
	secStart
	secElement
	secCode
	secData
	secDataCount
	secTag
)

// order lists the non-custom sections in the order in which a module holds them.
var order = []byte{
	secType, secImport, secFunction, secTable, secMemory, secTag, secGlobal, secExport,
	secStart, secElement, secDataCount, secCode, secData,
}

func rank(id byte) int { return bytes.IndexByte(order, id) }

// Limits of accepted modules. Real modules stay far below them. An engine allocates its own structures by these
// numbers, however few bytes state them.
const (
	maxLocals = 50_000 // per function
	maxPages  = 1 << 16
)

// PageSize is WebAssembly's unit of memory, in bytes.
const PageSize = 64 << 10

type section struct {
	id   byte
	raw  []byte // with id and size, as read
	body []byte
	off  int // offset of body in the module
}

func (s section) reader() *reader { return &reader{b: s.body, base: s.off} }

// split cuts a module into its sections, and checks their sizes and order.
func split(wasm []byte) ([]section, error) {
	if !bytes.HasPrefix(wasm, []byte(Header)) {
		return nil, fmt.Errorf("not a core module of version 1: %w", ErrMalformed)
	}
	var secs []section
	last := -1
	r := &reader{b: wasm, pos: len(Header)}
	for r.more() {
		start := r.pos
		id := r.byte()
		size := r.count(1)
		off := r.pos
		body := r.bytes(size)
		if r.err != nil {
			return nil, fmt.Errorf("section %d: %w", id, r.err)
		}
		secs = append(secs, section{id: id, raw: wasm[start:r.pos], body: body, off: off})
		if id == secCustom {
			name := section{body: body, off: off}.reader()
			if name.name(); name.err != nil {
				return nil, fmt.Errorf("custom section: %w", name.err)
			}
			continue
		}
		at := rank(id)
		if at < 0 {
			r.unknown("section id %d", id)
			return nil, r.err
		}
		if at <= last {
			r.malformed("section %d out of order", id)
			return nil, r.err
		}
		last = at
	}
	return secs, nil
}

// funcType holds a function type's parameters and results, one byte per value type.
type funcType struct{ params, results []byte }

// function is a function that the module defines.
type function struct {
	typ    uint32
	code   section // the declarations of locals, and the instructions
	decls  int     // number of declarations of locals
	locals int     // number of parameters and declared locals
	instrs int     // offset of the instructions in code.body
}

// export is one export. index counts the functions, tables, memories or globals, imported ones first.
type export struct {
	name  []byte // with its length in front
	kind  Kind
	index uint32
}

// global is an imported or defined global.
type global struct {
	typ      byte
	mutable  bool
	imported bool
	value    number // of an immutable one, if it is known
}

// segment is a data segment. offset is valid for active segments at a constant offset.
type segment struct {
	passive  bool
	constant bool
	offset   uint32
	init     []byte
}

// module is what this package knows about a module. Meter copies everything else unchanged.
type module struct {
	secs        [secTag + 1]*section // by id, without custom sections
	types       []funcType
	imports     []Import
	funcImports []uint32 // their types
	funcs       []function
	tables      []table  // defined ones only
	memories    []memory // imported and defined
	globals     []global // imported and defined
	globalDefs  int      // number of defined ones
	exports     []export
	start       int64 // -1: none
	elems       int
	referred    []uint32 // functions that a table may hold
	declared    []bool   // functions that code may refer to
	dataCount   int      // the count that the module announces; -1: none
	data        []segment
	extended    bool // it has extended constants; see fold.go
	// linked returns the value of an imported global. It is nil unless the module is being linked.
	linked func(Import) number
	// effects are those of all instructions, known once the code was read.
	effects effects
	// unsupported is the first feature that this package can read, but the engine does not support.
	unsupported error
}

// items returns a reader for the items of a section.
func (m *module) items(id byte) *reader {
	s := m.secs[id]
	if s == nil {
		return &reader{}
	}
	r := s.reader()
	r.u32()
	return r
}

// allFuncs is the number of functions, imported ones included.
func (m *module) allFuncs() int { return len(m.funcImports) + len(m.funcs) }

// parse reads and checks everything except for the functions' instructions. After an error the module holds
// what was read before it. If possible, parse reads on after an unsupported feature, so that a malformed module
// is always called malformed.
func parse(wasm []byte) (*module, error) { return parseLinked(wasm, nil) }

func parseLinked(wasm []byte, linked func(Import) number) (*module, error) {
	secs, err := split(wasm)
	if err != nil {
		return nil, err
	}
	m := &module{start: -1, dataCount: -1, linked: linked}
	for i := range secs {
		if secs[i].id != secCustom {
			m.secs[secs[i].id] = &secs[i]
		}
	}
	steps := []struct {
		id   byte
		name string
		read func(*reader)
	}{
		{secType, "type", m.readTypes},
		{secImport, "import", m.readImports},
		{secFunction, "function", m.readFunctions},
		{secTable, "table", m.readTables},
		{secMemory, "memory", m.readMemories},
		{secTag, "tag", m.readTags},
		{secGlobal, "global", m.readGlobals},
		{secExport, "export", m.readExports},
		{secStart, "start", m.readStart},
		{secElement, "element", m.readElements},
		{secDataCount, "data count", func(r *reader) { m.dataCount = int(r.u32()) }},
		{secCode, "code", m.readCode},
		{secData, "data", m.readData},
	}
	for _, step := range steps {
		s := m.secs[step.id]
		if s == nil {
			continue
		}
		r := s.reader()
		step.read(r)
		r.end()
		if r.err != nil {
			return m, fmt.Errorf("%s section: %w", step.name, r.err)
		}
	}
	if m.dataCount >= 0 && m.dataCount != len(m.data) {
		return m, fmt.Errorf("%d data segments are announced, but there are %d: %w", m.dataCount, len(m.data), ErrMalformed)
	}
	if m.extended && m.unsupported == nil {
		m.fold()
	}
	return m, m.unsupported
}

// feature notes an unsupported feature. Reading continues.
func (m *module) feature(name string) {
	if m.unsupported == nil {
		m.unsupported = &FeatureError{name}
	}
}

func isValType(c byte) bool {
	switch c {
	case typeI32, typeI64, typeF32, typeF64, typeV128, typeFuncref, typeExternref:
		return true
	}
	return false
}

func (r *reader) valType() byte {
	c := r.byte()
	switch {
	case r.err != nil, isValType(c):
	case c == 0x63, c == 0x64:
		r.feature(typedReferences)
	case c == 0x69, c == 0x74:
		r.feature(exceptions)
	case c >= 0x6a && c <= 0x73:
		r.feature(collectedTypes)
	default:
		r.pos--
		r.unknown("value type %#x", c)
	}
	return c
}

func (r *reader) valTypes() []byte {
	n := r.count(1)
	start := r.pos
	for range n {
		if r.valType(); r.err != nil {
			return nil
		}
	}
	return r.b[start:r.pos]
}

func (r *reader) refType() {
	if c := r.valType(); r.err == nil && c != typeFuncref && c != typeExternref {
		r.malformed("reference type %#x", c)
	}
}

// index reads an index that must be below limit.
func (r *reader) index(limit int, what string) uint32 {
	i := r.u32()
	if r.err == nil && int64(i) >= int64(limit) {
		r.malformed("%s %d does not exist", what, i)
		return 0
	}
	return i
}

type limits struct {
	min, max uint32
	bounded  bool
}

func (m *module) limits(r *reader) (l limits) {
	switch f := r.byte(); f {
	case 0, 1, 2, 3:
		l.min = r.u32()
		l.bounded = f&1 != 0
		if l.bounded {
			l.max = r.u32()
		}
		if f > 1 {
			m.feature(threads)
		}
	case 4, 5, 6, 7:
		r.feature(memory64)
	case 8, 9, 10, 11, 12, 13, 14, 15:
		r.feature(pageSizes)
	default:
		r.unknown("limits %#x", f)
	}
	if l.bounded && l.max < l.min {
		r.malformed("maximum %d is below the minimum %d", l.max, l.min)
	}
	return l
}

type table struct {
	typ byte
	limits
}

func (m *module) table(r *reader) table {
	t := table{typ: r.byte()}
	switch {
	case r.err != nil:
	case t.typ == 0x40: // with an initial value
		r.feature(typedReferences)
	case t.typ != typeFuncref && t.typ != typeExternref:
		r.pos--
		r.refType()
	default:
		t.limits = m.limits(r)
		if t.min > MaxTable {
			r.beyond("table of %d entries: at most %d are allowed", t.min, MaxTable)
		}
	}
	return t
}

// tableRoom is the number of entries by which each table may grow. The tables share equally what their minimum
// sizes leave of MaxTable.
func (m *module) tableRoom() uint32 {
	room := uint32(MaxTable)
	for _, t := range m.tables {
		room -= t.min
	}
	return room / uint32(max(1, len(m.tables)))
}

// memory is an imported or defined memory.
type memory struct {
	limits
	imported bool
}

func (m *module) memory(r *reader, imported bool) {
	l := m.limits(r)
	if l.min > maxPages || l.max > maxPages {
		r.malformed("memory over %d pages", maxPages)
	}
	m.memories = append(m.memories, memory{l, imported})
}

func (r *reader) globalType() global {
	g := global{typ: r.valType()}
	mut := r.byte()
	if mut == 2 || mut == 3 {
		r.feature(threads)
	} else if mut > 1 {
		r.malformed("mutability %#x", mut)
	}
	g.mutable = mut == 1
	return g
}

func (m *module) readTypes(r *reader) {
	for n := r.count(2); n > 0 && r.err == nil; n-- {
		if form := r.byte(); r.err == nil && form != 0x60 {
			r.feature(collectedTypes)
		}
		m.types = append(m.types, funcType{params: r.valTypes(), results: r.valTypes()})
	}
}

func (m *module) readImports(r *reader) {
	for n := r.count(4); n > 0 && r.err == nil; n-- {
		imp := Import{Module: r.name(), Name: r.name(), Kind: Kind(r.byte())}
		if imp.Module == YieldModule {
			r.beyond("import from %s, which is reserved for the host", YieldModule)
		}
		switch imp.Kind {
		case KindFunction:
			m.funcImports = append(m.funcImports, r.index(len(m.types), "type"))
		case KindTable:
			m.table(r)
		case KindMemory:
			m.memory(r, true)
		case KindGlobal:
			g := r.globalType()
			g.imported = true
			if m.linked != nil && !g.mutable {
				g.value = m.linked(imp)
			}
			m.globals = append(m.globals, g)
		case kindTag:
			m.tag(r)
		case 0x7e, 0x7f:
			r.feature(compactImports)
		case 0x20:
			r.feature(typedReferences)
		default:
			r.malformed("import kind %#x", byte(imp.Kind))
		}
		if r.err == nil {
			m.imports = append(m.imports, imp)
		}
	}
}

func (m *module) tag(r *reader) {
	m.feature(exceptions)
	r.byte()
	r.u32()
}

func (m *module) readTags(r *reader) {
	for n := r.count(2); n > 0 && r.err == nil; n-- {
		m.tag(r)
	}
}

func (m *module) readFunctions(r *reader) {
	n := r.count(1)
	if code := m.secs[secCode]; n > 0 && (code == nil || 3*n > len(code.body)) {
		r.malformed("%d functions without code", n)
		return
	}
	m.funcs = make([]function, n)
	for i := range m.funcs {
		m.funcs[i].typ = r.index(len(m.types), "type")
	}
}

func (m *module) readTables(r *reader) {
	entries := uint64(0)
	for n := r.count(3); n > 0 && r.err == nil; n-- {
		t := m.table(r)
		m.tables = append(m.tables, t)
		entries += uint64(t.min)
		if entries > MaxTable {
			r.beyond("tables of %d entries: at most %d are allowed", entries, MaxTable)
		}
	}
}

func (m *module) readMemories(r *reader) {
	n := r.count(2)
	if n > 1 {
		m.feature(multipleMemories)
	}
	for ; n > 0 && r.err == nil; n-- {
		m.memory(r, false)
	}
}

func (m *module) readGlobals(r *reader) {
	m.globalDefs = r.count(4)
	imported := len(m.globals)
	m.globals = append(m.globals, make([]global, m.globalDefs)...)
	for i := range m.globalDefs {
		if r.err != nil {
			return
		}
		g := r.globalType()
		if v := m.constExpr(r); !g.mutable {
			g.value = v
		}
		m.globals[imported+i] = g
	}
}

func (m *module) readExports(r *reader) {
	for n := r.count(3); n > 0 && r.err == nil; n-- {
		start := r.pos
		if name := r.name(); strings.HasPrefix(name, ReservedPrefix) {
			r.beyond("export %s, which is reserved for the host", name)
		}
		e := export{name: r.b[start:r.pos], kind: Kind(r.byte())}
		switch e.kind {
		case KindFunction:
			e.index = r.index(m.allFuncs(), "function")
			m.declare(e.index)
		case KindGlobal:
			e.index = r.index(len(m.globals), "global")
		case KindTable, KindMemory, kindTag:
			e.index = r.u32()
		default:
			r.malformed("export kind %#x", byte(e.kind))
		}
		if r.err == nil {
			m.exports = append(m.exports, e)
		}
	}
}

func (m *module) readStart(r *reader) {
	f := r.index(m.allFuncs(), "function")
	if r.err == nil && m.arity(m.typeOf(f)) > 0 {
		r.malformed("start function with parameters or results")
	}
	m.start = int64(f)
}

func (m *module) readElements(r *reader) {
	m.elems = r.count(2)
	for n := m.elems; n > 0 && r.err == nil; n-- {
		m.copyElem(nil, r, m.refer)
	}
}

func (m *module) readCode(r *reader) {
	if n := r.count(3); n != len(m.funcs) {
		r.malformed("%d functions but %d bodies", len(m.funcs), n)
	}
	// A few bytes can declare thousands of locals, and an engine allocates space for each. Locals that are
	// really used need bytes in the code too, so there must not be many more locals than bytes.
	left := maxLocals + r.left()
	b := new(reader) // shared by all functions, because there may be thousands
	for i := range m.funcs {
		f := &m.funcs[i]
		size := r.count(1)
		start := r.pos
		f.code = section{body: r.bytes(size), off: r.base + start}
		if r.err != nil {
			return
		}
		*b = reader{b: f.code.body, base: f.code.off}
		m.readLocals(b, f)
		left -= f.locals
		if left < 0 {
			b.beyond("too many locals for the size of the code")
		}
		r.err = b.err
		if r.err != nil {
			return
		}
	}
}

func (m *module) readLocals(r *reader, f *function) {
	f.decls = r.count(2)
	locals := uint64(len(m.types[f.typ].params))
	for n := f.decls; n > 0 && r.err == nil; n-- {
		locals += uint64(r.u32())
		r.valType()
	}
	if locals > maxLocals {
		r.beyond("%d locals: at most %d are allowed", locals, maxLocals)
	}
	f.locals = int(min(locals, maxLocals))
	f.instrs = r.pos
}

func (m *module) readData(r *reader) {
	n := r.count(2)
	m.data = make([]segment, 0, min(n, 100_000)) // Go's linker writes up to that many
	for ; n > 0 && r.err == nil; n-- {
		var s segment
		switch kind := r.u32(); kind {
		case 0:
			if len(m.memories) == 0 {
				r.malformed("data segment without a memory")
			}
			s.offset, s.constant = m.dataOffset(r)
		case 1:
			s.passive = true
		case 2:
			r.index(len(m.memories), "memory")
			s.offset, s.constant = m.dataOffset(r)
		default:
			r.malformed("data segment kind %d", kind)
		}
		s.init = r.bytes(r.count(1))
		m.data = append(m.data, s)
	}
}

// dataOffset reads an active segment's offset, and reports whether it is known.
func (m *module) dataOffset(r *reader) (offset uint32, constant bool) {
	v := m.constExpr(r)
	return uint32(v.n), v.op == opI32Const
}
