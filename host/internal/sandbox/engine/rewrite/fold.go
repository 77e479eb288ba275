package rewrite

// An extended constant is a constant expression with arithmetic, or one that reads a global of the module itself. The
// reader works it out, so that wazero and the rest of this package see only single instructions.

// number is the value of a constant expression. op is opI32Const or opI64Const, or 0 if the value is another one or unknown.
type number struct {
	op byte
	n  int64
}

func (v number) appendTo(d []byte) []byte { return append(appendSigned(append(d, v.op), v.n), opEnd) }

// arithmetic returns the type of an instruction's operands and its function, or nil if no constant may have the instruction.
func arithmetic(op byte) (operands byte, apply func(a, b int64) int64) {
	operands, first := byte(opI32Const), byte(opI32Add)
	if op >= opI64Add {
		operands, first = opI64Const, opI64Add
	}
	switch op - first {
	case 0:
		apply = func(a, b int64) int64 { return a + b }
	case 1:
		apply = func(a, b int64) int64 { return a - b }
	case 2:
		apply = func(a, b int64) int64 { return a * b }
	}
	return operands, apply
}

// evaluate works out a constant expression that has been read without an error.
func (m *module) evaluate(expr []byte) number {
	stack := make([]number, 0, 4)
	for r := (reader{b: expr}); r.more(); {
		switch op := r.byte(); op {
		case opEnd:
		case opI32Const, opI64Const:
			stack = append(stack, number{op, r.signed(64)})
		case opGlobalGet:
			stack = append(stack, m.globals[r.u32()].value)
		default:
			operands, apply := arithmetic(op)
			top := len(stack) - 1
			if apply == nil || top < 1 || stack[top].op != operands || stack[top-1].op != operands {
				return number{}
			}
			n := apply(stack[top-1].n, stack[top].n)
			if operands == opI32Const {
				n = int64(int32(n))
			}
			stack = append(stack[:top-1], number{operands, n})
		}
	}
	if len(stack) != 1 {
		return number{}
	}
	return stack[0]
}

// fold replaces the sections that have constant expressions by ones without extended constants.
func (m *module) fold() {
	same := func(f uint32) uint32 { return f }
	m.rewriteItems(secGlobal, func(d []byte, r *reader) []byte { return m.copyConst(append(d, r.bytes(2)...), r, same) })
	m.rewriteItems(secElement, func(d []byte, r *reader) []byte { return m.copyElem(d, r, same) })
	m.rewriteItems(secData, func(d []byte, r *reader) []byte {
		kind := r.u32()
		if kind == 2 {
			kind = 0
			r.u32() // the only memory
		}
		if d = appendU32(d, kind); kind == 0 {
			d = m.copyConst(d, r, same)
		}
		return appendBytes(d, r.bytes(r.count(1)))
	})
}

// rewriteItems replaces a section by one whose items item has appended.
func (m *module) rewriteItems(id byte, item func(d []byte, r *reader) []byte) {
	s := m.secs[id]
	if s == nil {
		return
	}
	r := s.reader()
	n := r.u32()
	body := appendU32(make([]byte, 0, len(s.body)), n)
	for range n {
		body = item(body, r)
	}
	raw := appendBytes([]byte{id}, body)
	m.secs[id] = &section{id: id, raw: raw, body: raw[len(raw)-len(body):], off: s.off}
}

// appendBytes appends bytes with their length in front.
func appendBytes(d, b []byte) []byte { return append(appendU32(d, uint32(len(b))), b...) }
