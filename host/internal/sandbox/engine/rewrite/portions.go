package rewrite

// portion is the number of bytes that memory.copy and memory.fill work on at once. A memory may have gigabytes,
// and nothing can stop these instructions before they are done.
const portion = 1 << 20

// The parameters of the functions that work in portions are the instructions' operands.
const (
	moveTo uint32 = iota
	moveFrom
	moveLength
)

// moves are the instructions that get such a function. The functions have the same order.
var moves = []byte{miscMemoryCopy, miscMemoryFill}

// moveType is the type of these functions.
func (p *plan) moveType() uint32 { return uint32(len(p.m.types) + 1) }

// moveFunc is the index of the function for one of the moves.
func (p *plan) moveFunc(move byte) uint32 {
	f := uint32(p.m.allFuncs() + p.added() + len(p.wrapped))
	for i, m := range moves {
		if m == move {
			f += uint32(i)
		}
	}
	return f
}

// inPortions writes one of the moves. Its operands are on the stack, and its length is also in a local. If the
// length is more than a portion, the function does the work.
func (e *emitter) inPortions(move byte) {
	e.op(opLocalGet, e.operand)
	e.i32(portion)
	e.d = append(e.d, opI32GtU, opIf)
	e.d = appendSigned(e.d, int64(e.p.moveType()))
	e.op(opCall, e.p.moveFunc(move))
	e.d = append(e.d, opElse)
	e.instr(move)
	e.d = append(e.d, opEnd)
}

// moveBody appends the function for one of the moves. It yields before each portion.
func (p *plan) moveBody(d []byte, move byte) []byte {
	e := &emitter{p: p, d: append(d, 0)}
	ranges := []uint32{moveTo, moveFrom}
	if move == miscMemoryFill {
		ranges = ranges[:1]
	}
	// If the end of a range does not fit into 32 bits, the plain instruction does all the work. Nearly always it
	// traps at once.
	for i, at := range ranges {
		e.sum(at, moveLength)
		e.op(opLocalGet, at)
		e.d = append(e.d, opI32LtU)
		if i > 0 {
			e.d = append(e.d, opI32Or)
		}
	}
	e.d = append(e.d, opIf, typeEmpty)
	e.move(move, 0)
	e.d = append(e.d, opReturn, opEnd)
	// Nothing may be written if a range is partly outside the memory. Moving 0 bytes at the ranges' ends traps then.
	e.ends(move)
	e.i32(0)
	e.instr(move)
	if move == miscMemoryCopy {
		// If the target is above the source, copy the last portion first. Otherwise a portion could overwrite
		// bytes that are still to be read.
		e.op(opLocalGet, moveTo)
		e.op(opLocalGet, moveFrom)
		e.d = append(e.d, opI32GtU, opIf, typeEmpty)
		e.portions(func() {
			e.add(moveLength, -portion)
			e.ends(move)
			e.i32(portion)
			e.instr(move)
		})
		e.d = append(e.d, opElse)
	}
	e.portions(func() {
		e.move(move, portion)
		for _, at := range ranges {
			e.add(at, portion)
		}
		e.add(moveLength, -portion)
	})
	if move == miscMemoryCopy {
		e.d = append(e.d, opEnd)
	}
	e.move(move, 0)
	e.d = append(e.d, opEnd)
	return e.d
}

// portions repeats a step while more than one portion is left. The step subtracts a portion from the length.
func (e *emitter) portions(step func()) {
	e.d = append(e.d, opLoop, typeEmpty)
	e.op(opCall, e.p.yieldFunc())
	step()
	e.op(opLocalGet, moveLength)
	e.i32(portion)
	e.d = append(e.d, opI32GtU)
	e.op(opBrIf, 0)
	e.d = append(e.d, opEnd)
}

// move writes the instruction for the next length bytes, or for all that are left if length is 0.
func (e *emitter) move(move byte, length int32) {
	e.op(opLocalGet, moveTo)
	e.op(opLocalGet, moveFrom)
	if length == 0 {
		e.op(opLocalGet, moveLength)
	} else {
		e.i32(length)
	}
	e.instr(move)
}

// ends pushes the ends of the ranges, where the instruction expects their beginnings.
func (e *emitter) ends(move byte) {
	e.sum(moveTo, moveLength)
	if move == miscMemoryCopy {
		e.sum(moveFrom, moveLength)
	} else {
		e.op(opLocalGet, moveFrom)
	}
}

func (e *emitter) instr(move byte) {
	e.d = append(e.d, opPrefixMisc, move, 0)
	if move == miscMemoryCopy {
		e.d = append(e.d, 0)
	}
}

func (e *emitter) sum(a, b uint32) {
	e.op(opLocalGet, a)
	e.op(opLocalGet, b)
	e.d = append(e.d, opI32Add)
}

func (e *emitter) add(local uint32, v int32) {
	e.op(opLocalGet, local)
	e.i32(v)
	e.d = append(e.d, opI32Add)
	e.op(opLocalSet, local)
}
