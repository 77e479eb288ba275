package rewrite

// On arm64, wazero v1.12.0 miscompiles rem_s and rem_u. It writes the result's register twice, and loses the quotient if the
// register is needed in between. A division writes its register once.

const (
	opI32RemS = 0x6f
	opI32RemU = 0x70
	opI64RemS = 0x81
	opI64RemU = 0x82
)

func isRemainder(op byte) bool {
	return op == opI32RemS || op == opI32RemU || op == opI64RemS || op == opI64RemU
}

// remainder writes a - a/b*b in place of a remainder. The division traps for zero, as the remainder does.
func (e *emitter) remainder(op byte) {
	a, constant, differs := e.spare, byte(opI32Const), byte(opI32Ne)
	if op >= opI64RemS {
		a, constant, differs = e.spare+2, opI64Const, traits[opI64Eq].opposite
	}
	b := a + 1
	// Both types have the opcodes sub, mul, div_s, div_u, rem_s, rem_u in a row.
	div, mul := op-2, op-4
	if op == opI32RemS || op == opI64RemS {
		mul = op - 3
		// The division would trap for the smallest number and -1. The divisor 1 leaves the same remainder, 0.
		e.op(opLocalTee, b)
		e.d = append(e.d, constant, 1)
		e.op(opLocalGet, b)
		e.d = append(appendSigned(append(e.d, constant), -1), differs, opSelect)
	}
	e.op(opLocalSet, b)
	e.op(opLocalTee, a)
	e.op(opLocalGet, a)
	e.op(opLocalGet, b)
	e.d = append(e.d, div)
	e.op(opLocalGet, b)
	e.d = append(e.d, mul, mul-1)
}
