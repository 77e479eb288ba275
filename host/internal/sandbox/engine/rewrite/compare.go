package rewrite

import "slices"

// Before a branch, wazero v1.12.0 merges an "and" with its comparison to zero. That is right only for equality. It ignores on which
// side the zero is, and on arm64 it also gets each unsigned order wrong. It merges only instructions that have no branch, call or store
// between them, so Meter begins a basic block before such a comparison. The zero and the "and" can come through locals.

var (
	ands      = opcodeSet([]byte{0x71, opI64And})
	orderings = opcodeSet(span(0x48, 0x4f), span(0x53, 0x5a)) // lt, gt, le and ge of integers
	dividers  = opcodeSet([]byte{opLoop, opIf, opElse, opEnd, opBrIf, opCall, opCallIndirect}, span(0x36, 0x3e))
)

// andWatch follows the instructions of a function.
type andWatch struct {
	mergeable bool // wazero could still merge an "and"
	nonzero   bool // the last instruction was a constant other than zero
}

// next reports whether a basic block must begin before an instruction.
func (w *andWatch) next(instruction []byte) (divide bool) {
	op := instruction[0]
	divide = orderings[op] && w.mergeable && !w.nonzero
	w.mergeable = ands[op] || (w.mergeable && !divide && !dividers[op])
	w.nonzero = (op == opI32Const || op == opI64Const) && slices.ContainsFunc(instruction[1:], func(b byte) bool { return b&0x7f != 0 })
	return divide
}
