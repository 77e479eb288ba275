package rewrite

import "encoding/binary"

// refer records that a table may hold a function. It returns the function's index unchanged.
func (m *module) refer(f uint32) uint32 {
	m.referred = append(m.referred, f)
	m.declare(f)
	return f
}

// declare allows code to refer to a function.
func (m *module) declare(f uint32) {
	if m.declared == nil {
		m.declared = make([]bool, m.allFuncs())
	}
	if int(f) < len(m.declared) { // otherwise the module is malformed
		m.declared[f] = true
	}
}

func (m *module) isDeclared(f uint32) bool { return m.declared != nil && m.declared[f] }

func appendU32(d []byte, v uint32) []byte { return binary.AppendUvarint(d, uint64(v)) }

func appendS32(d []byte, v int32) []byte { return appendSigned(d, int64(v)) }

func appendSigned(d []byte, v int64) []byte {
	for {
		c := byte(v & 0x7f)
		v >>= 7
		if (v == 0 && c&0x40 == 0) || (v == -1 && c&0x40 != 0) {
			return append(d, c)
		}
		d = append(d, c|0x80)
	}
}

// constExpr reads a constant expression, and returns its value if that is a known integer.
func (m *module) constExpr(r *reader) number {
	start := r.pos
	if m.copyConst(nil, r, m.refer); r.err != nil {
		return number{}
	}
	return m.evaluate(r.b[start:r.pos])
}

// copyConst reads a constant expression to its end and appends it to d. It replaces each function index f by
// to(f), and an extended constant by its value.
func (m *module) copyConst(d []byte, r *reader, to func(uint32) uint32) []byte {
	before, first, extended := len(d), r.pos, false
	for r.err == nil {
		start := r.pos
		switch op := r.byte(); op {
		case opEnd:
			if !extended {
				return append(d, opEnd)
			}
			v := m.evaluate(r.b[first:r.pos])
			if v.op == 0 {
				m.feature(unknownConstants)
			}
			m.extended = true
			return v.appendTo(d[:before])
		case opI32Const:
			r.signed(32)
		case opI64Const:
			r.signed(64)
		case opF32Const:
			r.bytes(4)
		case opF64Const:
			r.bytes(8)
		case opGlobalGet:
			if i := r.index(len(m.globals), "global"); r.err == nil && m.globals[i].value.op != 0 {
				extended = true
			}
		case opRefNull:
			r.refType()
		case opRefFunc:
			f := r.index(m.allFuncs(), "function")
			d = appendU32(append(d, opRefFunc), to(f))
			continue
		case opPrefixVec:
			if sub := r.byte(); r.err == nil && sub != vecConst {
				r.malformed("vector instruction %#x in a constant", sub)
			}
			r.bytes(16)
		case opPrefixGC:
			r.feature(collectedTypes)
		default:
			if _, apply := arithmetic(op); apply == nil {
				r.unknown("opcode %#x in a constant", op)
			}
			extended = true
		}
		d = append(d, r.b[start:r.pos]...)
	}
	return d
}

// copyElem reads one element segment and appends it to d. It replaces each function index f by to(f). The bits
// of the segment's kind are flags. Bit 0 means passive or declarative. Bit 1 means that a table is given, or
// together with bit 0 declarative. Bit 2 means that the elements are expressions, not indices.
func (m *module) copyElem(d []byte, r *reader, to func(uint32) uint32) []byte {
	kind := r.u32()
	if kind > 7 {
		r.malformed("element segment kind %d", kind)
		return d
	}
	d = appendU32(d, kind)
	if kind&1 == 0 {
		if kind&2 != 0 {
			d = appendU32(d, r.u32())
		}
		d = m.copyConst(d, r, to)
	}
	if kind&3 != 0 {
		start := r.pos
		if kind&4 != 0 {
			r.refType()
		} else if k := r.byte(); k != 0 {
			r.malformed("element kind %#x", k)
		}
		d = append(d, r.b[start:r.pos]...)
	}
	n := r.count(1)
	d = appendU32(d, uint32(n))
	for ; n > 0 && r.err == nil; n-- {
		if kind&4 != 0 {
			d = m.copyConst(d, r, to)
			continue
		}
		d = appendU32(d, to(r.index(m.allFuncs(), "function")))
	}
	return d
}
