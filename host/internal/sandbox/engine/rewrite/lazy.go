package rewrite

import "slices"

// maxLazy is the most entries that are filled lazily. Each adds to the time of compiling.
const maxLazy = 1 << 15

// entries are the functions that a table holds from offset on.
type entries struct {
	offset uint32
	funcs  []uint32
}

// lazyEntries returns the entries of the module's table if they can be filled at their first call, and nil otherwise.
// They can if nothing but call_indirect sees the table, and one segment at a constant offset fills it. Compilers of Go, C
// and Rust write such modules.
func (m *module) lazyEntries(minimum int) *entries {
	if minimum <= 0 || len(m.tables) != 1 || m.tables[0].typ != typeFuncref || m.elems != 1 || len(m.funcs) == 0 ||
		m.effects.alters || m.effects.readsTable || m.sharesTable() {
		return nil
	}
	r := m.secs[secElement].reader()
	r.u32()
	if r.u32() != 0 || r.byte() != opI32Const {
		return nil
	}
	e := &entries{offset: uint32(r.signed(32))}
	if r.byte() != opEnd {
		return nil
	}
	n := r.count(1)
	if n < minimum || n > maxLazy || uint64(e.offset)+uint64(n) > uint64(m.tables[0].min) {
		return nil
	}
	for range n {
		e.funcs = append(e.funcs, r.u32())
	}
	return e
}

// sharesTable reports whether the module imports or exports a table.
func (m *module) sharesTable() bool {
	return slices.ContainsFunc(m.imports, func(i Import) bool { return i.Kind == KindTable }) ||
		slices.ContainsFunc(m.exports, func(e export) bool { return e.kind == KindTable })
}

// fillFunc is the index of the function that fills one entry, and fillType that of its type. Each is the last one.
func (p *plan) fillFunc() uint32 { return uint32(p.m.allFuncs() + p.added() + p.addedFuncs() - 1) }
func (p *plan) fillType() uint32 { return uint32(len(p.m.types) + len(p.addedTypes()) - 1) }

// fillIfEmpty comes before a call_indirect. The index of the entry is on the stack and stays there. The call comes
// second for the same reason as in yieldIfNegative.
func (e *emitter) fillIfEmpty() {
	e.op(opLocalSet, e.operand)
	e.d = append(e.d, opBlock, typeEmpty, opBlock, typeEmpty)
	e.op(opLocalGet, e.operand)
	e.op(opTableGet, 0)
	e.d = append(e.d, opRefIsNull, opBrIf, 0, opBr, 1, opEnd)
	e.op(opLocalGet, e.operand)
	e.op(opCall, e.p.fillFunc())
	e.d = append(e.d, opEnd)
	e.op(opLocalGet, e.operand)
}

// fillBody appends the function that fills the entry whose index it gets. An entry outside the segment stays empty, so
// that the call traps.
func (p *plan) fillBody(d []byte) []byte {
	e := &emitter{p: p, d: append(d, 0)}
	e.op(opLocalGet, 0)
	e.i32(int32(p.lazy.offset))
	e.d = append(e.d, opI32Sub)
	e.i32(int32(len(p.lazy.funcs)))
	e.d = append(e.d, opI32LtU, opIf, typeEmpty)
	e.op(opLocalGet, 0)
	e.search(*p.lazy)
	e.op(opTableSet, 0)
	return append(e.d, opEnd, opEnd)
}

// search writes a binary search that leaves the entry's function on the stack.
func (e *emitter) search(in entries) {
	if len(in.funcs) == 1 {
		e.op(opRefFunc, e.p.to(in.funcs[0]))
		return
	}
	half := uint32(len(in.funcs) / 2)
	e.op(opLocalGet, 0)
	e.i32(int32(in.offset + half))
	e.d = append(e.d, opI32LtU, opIf, typeFuncref)
	e.search(entries{in.offset, in.funcs[:half]})
	e.d = append(e.d, opElse)
	e.search(entries{in.offset + half, in.funcs[half:]})
	e.d = append(e.d, opEnd)
}
