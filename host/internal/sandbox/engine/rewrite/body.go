package rewrite

import "slices"

// More opcodes, which only the optimizer uses.
const (
	opNop        = 0x01
	opI64Load    = 0x29
	opI32Load8U  = 0x2d
	opFirstStore = 0x36
	opI64Store   = 0x37
	opI32Eq      = 0x46
	opI32Ne      = 0x47
	opI32LeU     = 0x4d
	opI64Eqz     = 0x50
	opI64Eq      = 0x51
	opI64Add     = 0x7c
	opI64And     = 0x83
	opI64ShrU    = 0x88
	opWrap       = 0xa7 // i32.wrap_i64
	opExtend     = 0xad // i64.extend_i32_u
)

// These opcodes exist only while a function is optimized. WebAssembly does not assign them.
const (
	opVecLoad  = 0xe0 + iota // v128.load
	opVecStore               // v128.store
	opVecZero                // v128.const 0
	opFrame                  // pushes the frame pointer plus n
	opBase                   // pushes the base n
	opSetBase                // pops the base n
	opCheck                  // checks the bounds of all accesses through the base n
	opGuard                  // pops a condition, and leaves through the guard n if it holds
	opUnwind                 // pops the result of a call, and unwinds if the callee did
)

// step is a decoded instruction.
type step struct {
	op  byte
	sub byte // the alignment of an access, or the opcode after opPrefixMisc
	// If size is not 0, the instruction is that many bytes of the original function, from offset n on. Otherwise n is its
	// index, constant, depth or offset, and a block has no type.
	size uint32
	n    int64
}

func do(op byte) step            { return step{op: op} }
func with(op byte, n int64) step { return step{op: op, n: n} }

// anything is the n of a pattern's step that matches every n.
const anything = -1 << 63

// begins reports whether code begins with a pattern.
func begins(code []step, pattern ...step) bool {
	if len(code) < len(pattern) {
		return false
	}
	for i, p := range pattern {
		if s := code[i]; s.op != p.op || p.n != anything && (s.n != p.n || s.size != 0) {
			return false
		}
	}
	return true
}

func ends(code []step, pattern ...step) bool {
	return len(code) >= len(pattern) && begins(code[len(code)-len(pattern):], pattern...)
}

// body is a decoded function.
type body struct {
	f     *function
	code  []step // with the last end
	added []byte // the types of new locals
}

// decode reads a function into b, whose buffers it reuses.
func (b *body) decode(m *module, f *function) error {
	*b = body{f: f, code: b.code[:0], added: b.added[:0]}
	r := f.code.reader()
	for r.pos = f.instrs; r.more(); {
		start := r.pos
		in := m.instr(r, f.locals)
		s := do(in.op)
		immediates := reader{b: r.b, pos: start + 1}
		switch op := in.op; {
		case r.err != nil, r.pos == start+1:
		case op >= opLocalGet && op <= opGlobalSet, op == opCall:
			s.n = int64(in.index)
		case op == opI32Const, op == opI64Const:
			s.n = immediates.signed(64)
		case op == opBr, op == opBrIf:
			s.n = int64(immediates.u32())
		case op >= opFirstLoad && op <= opLastStore:
			s.sub = byte(immediates.u32())
			s.n = int64(immediates.u32())
		case opens(op) && r.b[start+1] == typeEmpty:
		default:
			s = step{op: op, sub: r.b[start+1], size: uint32(r.pos - start), n: int64(start)}
		}
		b.code = append(b.code, s)
	}
	return r.err
}

// original returns the bytes of a step that has a size.
func (b *body) original(s step) []byte { return b.f.code.body[s.n:][:s.size] }

// local adds a local and returns its index.
func (b *body) local(typ byte) int64 {
	b.added = append(b.added, typ)
	return int64(b.f.locals + len(b.added) - 1)
}

// encode appends the function with other instructions.
func (b *body) encode(d []byte, code []step) []byte {
	r := b.f.code.reader()
	r.u32()
	d = append(appendU32(d, uint32(b.f.decls+len(b.added))), r.b[r.pos:b.f.instrs]...)
	for _, typ := range b.added {
		d = append(d, 1, typ)
	}
	for _, s := range code {
		switch op := s.op; {
		case s.size != 0:
			d = append(d, b.original(s)...)
		case op >= opLocalGet && op <= opGlobalSet, op == opCall, op == opBr, op == opBrIf:
			d = appendU32(append(d, op), uint32(s.n))
		case op == opI32Const, op == opI64Const:
			d = appendSigned(append(d, op), s.n)
		case op >= opFirstLoad && op <= opLastStore:
			d = appendU32(append(d, op, s.sub), uint32(s.n))
		case opens(op):
			d = append(d, op, typeEmpty)
		case op == opVecLoad:
			d = appendU32(append(d, opPrefixVec, 0x00, 0), uint32(s.n))
		case op == opVecStore:
			d = appendU32(append(d, opPrefixVec, 0x0b, 0), uint32(s.n))
		case op == opVecZero:
			d = append(append(d, opPrefixVec, vecConst), make([]byte, 16)...)
		default:
			d = append(d, op)
		}
	}
	return d
}

func opens(op byte) bool { return op >= opBlock && op <= opIf }

// trait describes an instruction of straight code.
type trait struct {
	straight    bool // it does not branch or call, and only its access can trap
	pops, gives int8
	width       int8 // the bytes that it loads or stores
	opposite    byte // the negation of a comparison of integers
}

var traits = func() (t [256]trait) {
	set := func(pops, gives int8, ops ...byte) {
		for _, op := range ops {
			t[op] = trait{straight: true, pops: pops, gives: gives}
		}
	}
	set(0, 0, opNop, opCheck)
	set(0, 1, opLocalGet, opGlobalGet, opI32Const, opI64Const, opF32Const, opF64Const, opVecZero, opFrame, opBase)
	set(1, 0, opLocalSet, opGlobalSet, opDrop, opGuard)
	set(3, 1, opSelect)
	// The gaps are divisions and the conversions of floats to integers, which can trap.
	set(1, 1, slices.Concat(span(0x67, 0x69), span(0x79, 0x7b), span(0x8b, 0x91), span(0x99, 0x9f), span(0xac, 0xad),
		span(0xb2, opLastNumeric), []byte{opLocalTee, opI32Eqz, opI64Eqz, opWrap})...)
	set(2, 1, slices.Concat(span(0x46, 0x4f), span(0x51, 0x66), span(0x6a, 0x6c), span(0x71, 0x78), span(0x7c, 0x7e),
		span(0x83, 0x8a), span(0x92, 0x98), span(0xa0, 0xa6))...)
	set(1, 1, append(span(opFirstLoad, opFirstStore-1), opVecLoad)...)
	set(2, 0, append(span(opFirstStore, opLastStore), opVecStore)...)
	for i, width := range []int8{4, 8, 4, 8, 1, 1, 2, 2, 1, 1, 2, 2, 4, 4, 4, 8, 4, 8, 1, 2, 1, 2, 4} {
		t[opFirstLoad+i].width = width
	}
	t[opVecLoad].width, t[opVecStore].width = 16, 16
	for _, eq := range []byte{opI32Eq, opI64Eq} { // eq ne lt_s lt_u gt_s gt_u le_s le_u ge_s ge_u
		for _, pair := range [][2]byte{{0, 1}, {2, 8}, {3, 9}, {4, 6}, {5, 7}} {
			t[eq+pair[0]].opposite, t[eq+pair[1]].opposite = eq+pair[1], eq+pair[0]
		}
	}
	return t
}()

// reach is the offset of the first byte after an access.
func (s step) reach() int64 { return s.n + int64(traits[s.op].width) }

// origins follows the operand stack through straight code. It holds the position of the step that pushed each value.
type origins []int

// pass moves past the step at a position. If that is an access, pass returns the position of the step that pushed its
// address. Otherwise, or if that is unknown, it returns -1.
func (o *origins) pass(op byte, at int) (address int) {
	t := traits[op]
	left := len(*o) - int(t.pops)
	address = -1
	switch {
	case !t.straight, left < 0:
		left = 0
	case t.width > 0:
		address = (*o)[left]
	}
	*o = (*o)[:left]
	if t.gives > 0 {
		*o = append(*o, at)
	}
	return address
}
