package rewrite

import (
	"cmp"
	"slices"
)

// operands follows the types on the operand stack of one function, because a plain select does not name its type. It does
// not validate: for code that the engine will refuse, its answers mean nothing.
type operands struct {
	m *module
	// stack has the results of each instruction as one entry. So a type with thousands of results costs no more than another.
	stack  [][]byte
	blocks []openBlock
	params []byte
	locals []localRun
}

type openBlock struct {
	funcType
	height int // of the stack below the block's parameters
}

// localRun is one declaration of locals.
type localRun struct {
	end uint32 // the index after its last local
	typ byte
}

// typeUnknown is the type of a value that unreachable code takes from the empty stack.
const typeUnknown = 0

// only returns a list of one type.
func only(typ byte) []byte { return span(typ, typ) }

// selectTypes returns the type of each select of a function, in the order of the code. scan has checked the instructions.
func (m *module) selectTypes(f *function) (types []byte) {
	o := operands{m: m, params: m.types[f.typ].params, blocks: []openBlock{{}}}
	r := f.code.reader()
	end := uint32(len(o.params))
	for range r.u32() {
		end += r.u32()
		o.locals = append(o.locals, localRun{end, r.byte()})
	}
	for r.more() {
		start := r.pos
		in := m.instr(r, f.locals)
		o.pass(in, r.b[start+1:r.pos])
		if isSelect(in.op) {
			types = append(types, o.stack[len(o.stack)-1][0])
		}
	}
	return types
}

func isSelect(op byte) bool { return op == opSelect || op == opSelectTyped }

// pass moves past one instruction.
func (o *operands) pass(in instr, immediates []byte) {
	switch op := in.op; op {
	case opBlock, opLoop, opIf:
		if op == opIf {
			o.pop(1)
		}
		typ := o.blockType(immediates)
		o.pop(len(typ.params))
		o.blocks = append(o.blocks, openBlock{typ, len(o.stack)})
		o.push(typ.params)
	case opElse:
		o.push(o.clear().params)
	case opEnd:
		o.push(o.clear().results)
		o.blocks = o.blocks[:len(o.blocks)-1]
	case opUnreachable, opBr, opBrTable, opReturn:
		o.clear()
	case opCall:
		typ := o.m.types[o.m.typeOf(in.index)]
		o.pop(len(typ.params))
		o.push(typ.results)
	case opCallIndirect:
		typ := o.m.types[in.index]
		o.pop(len(typ.params) + 1)
		o.push(typ.results)
	case opSelect:
		o.pop(1)
		o.push(only(cmp.Or(o.pop(1), o.pop(1))))
	case opSelectTyped:
		o.pop(3)
		o.push(immediates[1:])
	case opLocalTee:
		o.pop(1)
		fallthrough
	case opLocalGet:
		o.push(only(o.local(in.index)))
	case opGlobalGet:
		o.push(only(o.m.globals[in.index].typ))
	default:
		s := signatureOf(op, immediates)
		o.pop(s.pops)
		if s.result != typeEmpty {
			o.push(only(s.result))
		}
	}
}

func (o *operands) push(types []byte) {
	if len(types) > 0 {
		o.stack = append(o.stack, types)
	}
}

// pop takes n values from the innermost block, and returns the type of the lowest.
func (o *operands) pop(n int) (typ byte) {
	for height := o.blocks[len(o.blocks)-1].height; n > 0; {
		if len(o.stack) == height {
			return typeUnknown
		}
		top := o.stack[len(o.stack)-1]
		o.stack = o.stack[:len(o.stack)-1]
		left := max(0, len(top)-n)
		o.push(top[:left])
		typ = top[left]
		n -= len(top) - left
	}
	return typ
}

// clear takes all values from the innermost block, and returns its type.
func (o *operands) clear() funcType {
	b := o.blocks[len(o.blocks)-1]
	o.stack = o.stack[:b.height]
	return b.funcType
}

func (o *operands) blockType(immediates []byte) funcType {
	switch first := immediates[0]; {
	case first == typeEmpty:
		return funcType{}
	case isValType(first):
		return funcType{results: only(first)}
	}
	r := reader{b: immediates}
	return o.m.types[r.signed(33)]
}

func (o *operands) local(index uint32) byte {
	if int(index) < len(o.params) {
		return o.params[index]
	}
	// The search finds the first run that ends after the index, so never an empty one.
	n, _ := slices.BinarySearchFunc(o.locals, index+1, func(run localRun, end uint32) int { return cmp.Compare(run.end, end) })
	return o.locals[n].typ
}
