package rewrite

// The opcodes that the rewriter looks at or writes.
const (
	opUnreachable  = 0x00
	opBlock        = 0x02
	opLoop         = 0x03
	opIf           = 0x04
	opElse         = 0x05
	opEnd          = 0x0b
	opBr           = 0x0c
	opBrIf         = 0x0d
	opBrTable      = 0x0e
	opReturn       = 0x0f
	opCall         = 0x10
	opCallIndirect = 0x11
	opDrop         = 0x1a
	opSelect       = 0x1b
	opSelectTyped  = 0x1c
	opLocalGet     = 0x20
	opLocalSet     = 0x21
	opLocalTee     = 0x22
	opGlobalGet    = 0x23
	opGlobalSet    = 0x24
	opTableGet     = 0x25
	opTableSet     = 0x26
	opFirstLoad    = 0x28
	opLastStore    = 0x3e
	opMemorySize   = 0x3f
	opMemoryGrow   = 0x40
	opI32Const     = 0x41
	opI64Const     = 0x42
	opF32Const     = 0x43
	opF64Const     = 0x44
	opFirstNumeric = opI32Eqz
	opI32Eqz       = 0x45
	opI32LtU       = 0x49
	opI32GtU       = 0x4b
	opI32GeS       = 0x4e
	opI32Add       = 0x6a
	opI32Sub       = 0x6b
	opI32Or        = 0x72
	opI32ShrU      = 0x76
	opLastNumeric  = 0xc4 // i64.extend32_s
	opRefNull      = 0xd0
	opRefIsNull    = 0xd1
	opRefFunc      = 0xd2
	opPrefixGC     = 0xfb
	opPrefixMisc   = 0xfc
	opPrefixVec    = 0xfd

	miscMemoryCopy = 10 // after opPrefixMisc
	miscMemoryFill = 11

	typeI32       = 0x7f
	typeI64       = 0x7e
	typeF32       = 0x7d
	typeF64       = 0x7c
	typeV128      = 0x7b
	typeFuncref   = 0x70
	typeExternref = 0x6f
	typeEmpty     = 0x40
	vecConst      = 0x0c
)

// effects says what instructions do to the parts of an instance's state that are neither locals, globals nor
// bytes of the memory.
type effects struct {
	data       bool // uses data segments: memory.init, data.drop
	alters     bool // changes a table, or drops a segment
	readsTable bool // table.get
}

func (e *effects) add(more effects) {
	e.data = e.data || more.data
	e.alters = e.alters || more.alters
	e.readsTable = e.readsTable || more.readsTable
}

// instr is one instruction of a function.
type instr struct {
	op      byte
	index   uint32 // the first index: of a function, type, local or global
	padding int    // the number of bytes that the opcode after a prefix takes beyond one
	bulk    bool   // works on as many bytes or entries as its last operand says
	moves   bool   // is memory.copy or memory.fill, which may work on gigabytes
	effects
}

// instr reads one instruction with all its immediates. It checks the indices of functions, types, locals and
// globals.
func (m *module) instr(r *reader, locals int) instr {
	// Every start reads millions of instructions three times. Most have no immediate, or one of a single byte.
	if b := r.b[r.pos:]; len(b) > 1 && r.err == nil {
		switch op, n := b[0], b[1]; {
		case op >= opFirstNumeric && op <= opLastNumeric, op == opEnd, op == opElse:
			r.pos++
			return instr{op: op}
		case n >= 0x80:
		case op >= opLocalGet && op <= opLocalTee && int(n) < locals:
			r.pos += 2
			return instr{op: op, index: uint32(n)}
		case op == opI32Const, op == opI64Const, op == opBr, opens(op) && n == typeEmpty:
			r.pos += 2
			return instr{op: op}
		}
	}
	in := instr{op: r.byte()}
	switch op := in.op; {
	case r.err != nil:
	case op <= 0x01, op == opElse, op == opEnd, op == opReturn, op == opDrop, op == opSelect,
		op == opRefIsNull, op >= opFirstNumeric && op <= opLastNumeric:
	case op >= opBlock && op <= opIf:
		m.blockType(r)
	case op == opBr, op == opBrIf:
		r.u32()
	case op == opTableGet:
		r.u32()
		in.readsTable = true
	case op == opTableSet:
		r.u32()
		in.alters = true
	case op == opBrTable:
		for n := r.count(1); n > 0 && r.err == nil; n-- {
			r.u32()
		}
		r.u32()
	case op == opCall, op == opRefFunc:
		in.index = r.index(m.allFuncs(), "function")
		if op == opRefFunc && r.err == nil && !m.isDeclared(in.index) {
			r.malformed("reference to the undeclared function %d", in.index)
		}
	case op == opCallIndirect:
		in.index = r.index(len(m.types), "type")
		r.u32()
	case op == opSelectTyped:
		if n := r.byte(); r.err == nil && n != 1 {
			r.malformed("select of %d types", n)
		}
		r.valType()
	case op >= opLocalGet && op <= opLocalTee:
		in.index = r.index(locals, "local")
	case op == opGlobalGet, op == opGlobalSet:
		in.index = r.index(len(m.globals), "global")
	case op >= opFirstLoad && op <= opLastStore:
		r.memarg()
	case op == opMemorySize, op == opMemoryGrow:
		r.zero()
	case op == opI32Const:
		r.signed(32)
	case op == opI64Const:
		r.signed(64)
	case op == opF32Const:
		r.bytes(4)
	case op == opF64Const:
		r.bytes(8)
	case op == opRefNull:
		r.refType()
	case op == opPrefixMisc:
		start := r.pos
		sub := r.u32()
		in.padding = r.pos - start - 1
		in.bulk, in.effects = r.misc(sub)
		in.moves = sub == miscMemoryCopy || sub == miscMemoryFill
	case op == opPrefixVec:
		r.vector()
	default:
		r.pos--
		if name := proposal(op); name != "" {
			r.feature(name)
		}
		r.unknown("opcode %#x", op)
	}
	return in
}

// proposal names the proposal that an opcode belongs to. It returns "" for unknown opcodes.
func proposal(op byte) string {
	switch {
	case op >= 0x06 && op <= 0x0a, op == 0x18, op == 0x19, op == 0x1f:
		return exceptions
	case op == 0x12, op == 0x13:
		return tailCalls
	case op == 0x14, op == 0x15, op >= 0xd4 && op <= 0xd6:
		return typedReferences
	case op == 0xd3, op == opPrefixGC:
		return collectedTypes
	case op == 0xfe:
		return atomics
	case op >= 0xe0 && op <= 0xe6:
		return stackSwitching
	}
	return ""
}

// typeOf returns the index of a function's type.
func (m *module) typeOf(f uint32) uint32 {
	if int(f) < len(m.funcImports) {
		return m.funcImports[f]
	}
	return m.funcs[int(f)-len(m.funcImports)].typ
}

// arity is the number of parameters and results of a type.
func (m *module) arity(typ uint32) int { return len(m.types[typ].params) + len(m.types[typ].results) }

// blockType reads a block's type: none, one value type, or a type index.
func (m *module) blockType(r *reader) {
	if r.pos < len(r.b) {
		if c := r.b[r.pos]; c == typeEmpty || isValType(c) {
			r.pos++
			return
		}
	}
	switch t := r.signed(33); {
	case r.err != nil:
	case t < 0:
		r.feature(typedReferences)
	case t >= int64(len(m.types)):
		r.malformed("type %d does not exist", t)
	}
}

// memarg reads an alignment and an offset. Bit 6 of the alignment belongs to the multi-memory proposal.
func (r *reader) memarg() {
	if align := r.u32(); align >= 64 {
		r.unknown("memory argument %#x", align)
	}
	r.u32()
}

// zero reads the index of a memory, which must be 0.
func (r *reader) zero() {
	if c := r.byte(); c != 0 {
		r.unknown("memory index %d", c)
	}
}

// misc reads the immediates of an opcode after the prefix 0xfc. It reports whether the instruction is a bulk
// instruction, and its effects.
func (r *reader) misc(sub uint32) (bulk bool, e effects) {
	switch {
	case r.err != nil:
	case sub <= 7: // saturating truncation
	case sub == 8: // memory.init
		r.u32()
		r.zero()
		return true, effects{data: true}
	case sub == 9: // data.drop
		r.u32()
		return false, effects{data: true, alters: true}
	case sub == miscMemoryCopy:
		r.zero()
		r.zero()
		return true, e
	case sub == miscMemoryFill:
		r.zero()
		return true, e
	case sub == 12, sub == 14: // table.init, table.copy
		r.u32()
		r.u32()
		return true, effects{alters: true}
	case sub == 13: // elem.drop
		r.u32()
		return false, effects{alters: true}
	case sub == 15, sub == 17: // table.grow, table.fill
		r.u32()
		return true, effects{alters: true}
	case sub == 16: // table.size
		r.u32()
	case sub >= 19 && sub <= 22:
		r.feature(wideArithmetic)
	case sub > 0xff: // wazero reads only the low byte
		r.malformed("opcode 0xfc %#x", sub)
	default:
		r.unknown("opcode 0xfc %#x", sub)
	}
	return false, e
}

// vector reads the opcode after the prefix 0xfd, and its immediates.
func (r *reader) vector() {
	sub := r.byte()
	if sub >= 0x80 {
		// These opcodes have two bytes, and for those up to 0xff the second byte is 1. wazero reads only the
		// first byte, and takes the 1 for a nop. It would misread any other second byte.
		switch high := r.byte(); {
		case r.err != nil, high == 1:
		case high == 2:
			r.feature(relaxedSIMD)
		case high == 0, high >= 0x80:
			r.beyond("opcode 0xfd %#x %#x has more bytes than it needs, which the engine would misread", sub, high)
		default:
			r.malformed("opcode 0xfd %#x %#x", sub, high)
		}
	}
	switch {
	case r.err != nil:
	case sub <= 0x0b, sub == 0x5c, sub == 0x5d: // loads, store, load32_zero, load64_zero
		r.memarg()
	case sub == vecConst, sub == 0x0d: // v128.const, i8x16.shuffle
		r.bytes(16)
	case sub >= 0x15 && sub <= 0x22: // extract and replace lane
		r.byte()
	case sub >= 0x54 && sub <= 0x5b: // load and store lane
		r.memarg()
		r.byte()
	case !vectorPlain(sub):
		r.unknown("opcode 0xfd %#x", sub)
	}
}

// vectorPlain reports whether a SIMD opcode exists and has no immediates.
func vectorPlain(sub byte) bool {
	switch sub {
	case 0x9a, 0xa2, 0xa5, 0xa6, 0xaf, 0xb0, 0xb2, 0xb3, 0xb4, 0xbb, 0xc2, 0xc5, 0xc6,
		0xcf, 0xd0, 0xd2, 0xd3, 0xd4, 0xe2, 0xee:
		return false // never assigned
	}
	return true
}
