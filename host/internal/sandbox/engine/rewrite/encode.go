package rewrite

import "slices"

// added is the number of imports that Meter appends. The index of every defined function grows by it.
func (p *plan) added() int {
	if p.o.Hashes {
		return p.counters() + 1
	}
	return p.counters()
}

// counters is the number of counters. Each has an import and a global.
func (p *plan) counters() int {
	if p.o.MaxDepth > 0 {
		return 2
	}
	return 1
}

// to returns the new index of a function.
func (p *plan) to(f uint32) uint32 {
	if p.o.Hashes && int(f) == p.m.allFuncs()-1 {
		return p.yieldFunc() + uint32(p.counters())
	}
	if int(f) >= len(p.m.funcImports) {
		return f + uint32(p.added())
	}
	return f
}

// outside returns the new index of a function for calls from outside: that of its wrapper if it has one.
func (p *plan) outside(f uint32) uint32 {
	if i, ok := p.defined(f); ok {
		if w, ok := p.wrapper[i]; ok {
			return uint32(p.m.allFuncs() + p.added() + w)
		}
	}
	return p.to(f)
}

func (p *plan) yieldFunc() uint32 { return uint32(len(p.m.funcImports)) }
func (p *plan) depthFunc() uint32 { return p.yieldFunc() + 1 }

func (p *plan) yieldGlobal() uint32 { return uint32(len(p.m.globals)) }
func (p *plan) depthGlobal() uint32 { return p.yieldGlobal() + 1 }

// watches reports whether alteredGlobal records changes of tables and segments.
func (p *plan) watches() bool { return p.o.ExportGlobals && p.m.effects.alters }

func (p *plan) alteredGlobal() uint32 { return p.yieldGlobal() + uint32(p.counters()) }

// refGlobal is the constant global that takes the place of ref.func f. Each time that instruction runs, wazero allocates
// on the host's heap and keeps the memory until the instance ends. So a loop could end the process.
func (p *plan) refGlobal(f uint32) uint32 {
	first := p.alteredGlobal()
	if p.watches() {
		first++
	}
	return first + uint32(p.refAt[f])
}

// encode writes the module with all additions.
func (p *plan) encode() []byte {
	out := []byte(Header)
	for _, id := range order {
		body := p.section(id)
		if body == nil {
			continue
		}
		out = appendU32(append(out, id), uint32(len(body)))
		out = append(out, body...)
	}
	return out
}

// section returns the new body of a section. If it is nil, the section is left out.
func (p *plan) section(id byte) []byte {
	switch id {
	case secType:
		return p.types()
	case secImport:
		return p.imports()
	case secFunction:
		return p.functions()
	case secTable:
		return p.tables()
	case secGlobal:
		return p.globals()
	case secExport:
		return p.exports()
	case secStart:
		if p.m.start >= 0 && !p.o.Detach {
			return appendU32(nil, p.outside(uint32(p.m.start)))
		}
		return nil
	case secElement:
		return p.elements()
	case secCode:
		return p.code()
	case secDataCount, secData:
		if p.o.Detach {
			return nil
		}
	}
	if s := p.m.secs[id]; s != nil {
		return s.body
	}
	return nil
}

// grown begins the new body of a section. It contains the n old items; the caller appends the given number of
// new ones.
func (p *plan) grown(id byte, n, more int) []byte {
	return append(appendU32(nil, uint32(n+more)), p.m.items(id).rest()...)
}

func (p *plan) types() []byte {
	added := p.addedTypes()
	return append(p.grown(secType, len(p.m.types), len(added)), slices.Concat(added...)...)
}

// addedTypes are the types of the added imports, of the functions that move memory, and of the one that fills the table.
func (p *plan) addedTypes() [][]byte {
	added := [][]byte{{0x60, 0, 0}}
	if p.moves {
		added = append(added, []byte{0x60, 3, typeI32, typeI32, typeI32, 0})
	}
	if p.lazy != nil {
		added = append(added, []byte{0x60, 1, typeI32, 0})
	}
	return added
}

func (p *plan) imports() []byte {
	d := p.grown(secImport, len(p.m.imports), p.added())
	for _, name := range []string{YieldName, DepthName}[:p.counters()] {
		d = appendName(appendName(d, YieldModule), name)
		d = appendU32(append(d, byte(KindFunction)), uint32(len(p.m.types)))
	}
	if p.o.Hashes {
		d = appendName(appendName(d, YieldModule), HashName)
		d = appendU32(append(d, byte(KindFunction)), p.m.typeOf(uint32(p.m.allFuncs()-1)))
	}
	return d
}

func appendName(d []byte, s string) []byte {
	return append(appendU32(d, uint32(len(s))), s...)
}

// addedFuncs is the number of functions that are added after the module's own: the wrappers, the functions
// that move memory in portions, and the one that fills the table.
func (p *plan) addedFuncs() int {
	n := len(p.wrapped)
	if p.moves {
		n += len(moves)
	}
	if p.lazy != nil {
		n++
	}
	return n
}

func (p *plan) functions() []byte {
	if p.m.secs[secFunction] == nil {
		return nil
	}
	d := p.grown(secFunction, len(p.m.funcs), p.addedFuncs())
	for _, i := range p.wrapped {
		d = appendU32(d, p.m.funcs[i].typ)
	}
	if p.moves {
		for range moves {
			d = appendU32(d, p.moveType())
		}
	}
	if p.lazy != nil {
		d = appendU32(d, p.fillType())
	}
	return d
}

func (p *plan) tables() []byte {
	if p.m.secs[secTable] == nil {
		return nil
	}
	return p.m.boundedTables()
}

// boundedTables returns the table section with a maximum for each table. Without it, a single table.grow could
// allocate 32 GiB on the host's heap, which would end the process.
func (m *module) boundedTables() []byte {
	d := appendU32(nil, uint32(len(m.tables)))
	room := m.tableRoom()
	for _, t := range m.tables {
		top := t.min + room
		if t.bounded {
			top = min(top, t.max)
		}
		d = appendU32(appendU32(append(d, t.typ, 1), t.min), top)
	}
	return d
}

// BoundTables gives the tables of a module the same maximum as Meter does. It serves modules whose code Read
// does not understand.
func BoundTables(core []byte) ([]byte, error) {
	m, err := parse(core)
	if err != nil {
		return nil, err
	}
	s := m.secs[secTable]
	if s == nil {
		return core, nil
	}
	end := s.off + len(s.body)
	out := append([]byte(nil), core[:end-len(s.raw)]...)
	body := m.boundedTables()
	out = appendU32(append(out, secTable), uint32(len(body)))
	out = append(out, body...)
	return append(out, core[end:]...), nil
}

func (p *plan) globals() []byte {
	added := []int32{p.refill(), 0}[:p.counters()]
	if p.watches() {
		added = append(added, 0)
	}
	d := appendU32(nil, uint32(p.m.globalDefs+len(added)+len(p.refs)))
	r := p.m.items(secGlobal)
	for range p.m.globalDefs {
		d = append(d, r.byte(), r.byte())
		d = p.m.copyConst(d, r, p.to)
	}
	for _, initial := range added {
		d = appendS32(append(d, typeI32, 1, opI32Const), initial)
		d = append(d, opEnd)
	}
	for _, f := range p.refs {
		d = appendU32(append(d, typeFuncref, 0, opRefFunc), p.to(f))
		d = append(d, opEnd)
	}
	return d
}

func (p *plan) exports() []byte {
	added := p.addedExports()
	if p.m.secs[secExport] == nil && len(added) == 0 {
		return nil
	}
	d := appendU32(nil, uint32(len(p.m.exports)+len(added)))
	for _, e := range p.m.exports {
		if e.kind == KindFunction {
			e.index = p.outside(e.index)
		}
		d = appendU32(append(append(d, e.name...), byte(e.kind)), e.index)
	}
	for _, e := range added {
		d = appendU32(append(append(d, e.name...), byte(e.kind)), e.index)
	}
	return d
}

// addedExports are the exports with reserved names.
func (p *plan) addedExports() []export {
	var added []export
	for _, g := range p.state {
		if g.Export != "" {
			added = append(added, export{appendName(nil, g.Export), KindGlobal, g.Index})
		}
	}
	if p.o.ExportGlobals && p.o.MaxDepth > 0 {
		added = append(added, export{appendName(nil, CallsName), KindGlobal, p.depthGlobal()})
	}
	if p.watches() {
		added = append(added, export{appendName(nil, AlteredName), KindGlobal, p.alteredGlobal()})
	}
	if p.o.Detach && p.m.start >= 0 {
		start := p.outside(uint32(p.m.start))
		added = append(added, export{appendName(nil, StartName), KindFunction, start})
	}
	return added
}

func (p *plan) elements() []byte {
	var declare []uint32
	kept := p.m.elems
	if p.lazy != nil { // the only segment just declares its functions
		kept = 0
		for _, f := range p.lazy.funcs {
			declare = append(declare, p.to(f))
		}
	}
	more := min(len(declare), 1)
	if p.m.secs[secElement] == nil && more == 0 {
		return nil
	}
	d := appendU32(nil, uint32(kept+more))
	r := p.m.items(secElement)
	for range kept {
		d = p.m.copyElem(d, r, p.to)
	}
	if more == 0 {
		return d
	}
	d = appendU32(append(d, 3, 0), uint32(len(declare)))
	for _, f := range declare {
		d = appendU32(d, f)
	}
	return d
}

func (p *plan) code() []byte {
	if p.m.secs[secCode] == nil {
		return nil
	}
	d := make([]byte, 0, len(p.m.secs[secCode].raw)*3/2) // with room for the counters
	d = appendU32(d, uint32(len(p.m.funcs)+p.addedFuncs()))
	var body []byte
	for i := range p.m.funcs {
		body = p.function(body[:0], i)
		d = append(appendU32(d, uint32(len(body))), body...)
	}
	for _, i := range p.wrapped {
		body = p.wrapperBody(body[:0], i)
		d = append(appendU32(d, uint32(len(body))), body...)
	}
	if p.moves {
		for _, move := range moves {
			body = p.moveBody(body[:0], move)
			d = append(appendU32(d, uint32(len(body))), body...)
		}
	}
	if p.lazy != nil {
		body = p.fillBody(body[:0])
		d = append(appendU32(d, uint32(len(body))), body...)
	}
	return d
}
