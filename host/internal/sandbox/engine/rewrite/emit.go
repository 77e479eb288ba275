package rewrite

import (
	"math"
	"slices"
)

// emitter writes one function. It adds locals after the function's own.
type emitter struct {
	p       *plan
	shape   *shape
	counted bool
	d       []byte
	// Indices of the added locals: ticks holds the yield counter in loops without calls, depth the function's
	// depth, and operand the length of a bulk instruction or the entry of an indirect call.
	ticks, depth, operand uint32
	spare                 uint32 // the first of spareLocals
	selects               []byte // the types of the selects that are still to come, if they are repaired
}

// spareLocals declares two i32 and two i64, for the operands of an instruction that is replaced.
var spareLocals = []byte{2, typeI32, 2, typeI64}

// op writes an opcode with an index.
func (e *emitter) op(op byte, index uint32) { e.d = appendU32(append(e.d, op), index) }

func (e *emitter) i32(v int32) { e.d = appendS32(append(e.d, opI32Const), v) }

// function appends the new body of the defined function i.
func (p *plan) function(d []byte, i int) []byte {
	f := &p.m.funcs[i]
	e := &emitter{p: p, shape: &p.shapes[i], counted: p.counted[i], d: d}
	if e.shape.selects && p.repairsSelects {
		e.selects = p.m.selectTypes(f)
	}
	e.declare(f)
	if p.prepaid[i] < 0 {
		e.charge(e.shape.regions[0].cost, false)
	}
	if e.counted {
		e.enter()
	}
	e.instructions(f)
	return e.d
}

// declare writes the declarations of the function's locals and of the added ones.
func (e *emitter) declare(f *function) {
	e.ticks, e.depth = uint32(f.locals), uint32(f.locals)
	extra := 0
	for n := 1; n < len(e.shape.regions); n++ {
		if e.inLocal(n) {
			extra, e.depth = 1, e.depth+1
			break
		}
	}
	e.operand = e.depth
	if e.counted {
		extra++
		e.operand++
	}
	if e.shape.bulk || e.shape.indirect && e.p.lazy != nil {
		extra++
	}
	var added []byte // two bytes for each declaration
	if extra > 0 {
		added = append(added, byte(extra), typeI32)
	}
	if (e.shape.remainders && e.p.onArm64) || slices.ContainsFunc(e.selects, isFloat) {
		e.spare = uint32(f.locals + extra)
		added = append(added, spareLocals...)
	}
	r := f.code.reader()
	r.u32()
	e.d = append(appendU32(e.d, uint32(f.decls+len(added)/2)), r.bytes(f.instrs-r.pos)...)
	e.d = append(e.d, added...)
}

// inLocal reports whether a loop keeps the counter in a local. It can if nothing in the loop changes the global
// counter.
func (e *emitter) inLocal(region int) bool {
	return region > 0 && !e.shape.regions[region].calls
}

// instructions copies the function's instructions. It changes the indices of functions, and adds what loops,
// calls, and bulk and altering instructions need.
func (e *emitter) instructions(f *function) {
	r := f.code.reader()
	r.pos = f.instrs
	loop, copied := 0, r.pos
	pathCosts := e.shape.pathCosts
	var ands andWatch
	for r.more() {
		start := r.pos
		if len(pathCosts) > 0 && pathCosts[0].at == start {
			e.d = append(e.d, r.b[copied:start]...)
			e.charge(pathCosts[0].cost, false)
			copied, pathCosts = start, pathCosts[1:]
		}
		in := e.p.m.instr(r, f.locals)
		if ands.next(r.b[start:r.pos]) {
			e.d = append(e.d, r.b[copied:start]...)
			copied = start
			e.beginBlock()
		}
		switch {
		case in.bulk, in.alters && e.p.watches():
			e.d = append(e.d, r.b[copied:start]...)
			copied = start
			if in.bulk {
				e.chargeBulk()
			}
			if in.moves {
				e.inPortions(r.b[start+1] & 0x7f)
				copied = r.pos
			}
			if in.alters && e.p.watches() {
				e.i32(1)
				e.op(opGlobalSet, e.p.alteredGlobal())
			}
			if in.padding > 0 && !in.moves {
				copied = e.unpadded(r.b, start, in)
			}
			continue
		case in.padding > 0:
			e.d = append(e.d, r.b[copied:start]...)
			copied = e.unpadded(r.b, start, in)
		case e.p.onArm64 && isRemainder(in.op):
			e.d = append(e.d, r.b[copied:start]...)
			copied = r.pos
			e.remainder(in.op)
		case e.p.onArm64 && substitute(r.b[start:r.pos]) != "":
			e.d = append(append(e.d, r.b[copied:start]...), substitute(r.b[start:r.pos])...)
			copied = r.pos
		case e.p.repairsSelects && isSelect(in.op):
			e.d = append(e.d, r.b[copied:start]...)
			copied = r.pos
			e.repairSelect(r.b[start:r.pos])
		case isFragile(r.b[start:r.pos]):
			e.d = append(e.d, r.b[copied:start]...)
			copied = r.pos
			e.isolate(r.b[start:r.pos])
		case in.op == opLoop, in.op == opCall, in.op == opCallIndirect, in.op == opRefFunc:
			e.d = append(e.d, r.b[copied:start]...)
			copied = r.pos
		}
		switch in.op {
		case opLoop:
			loop++
			e.loop(loop, r.b[start:r.pos])
		case opCall:
			if callee, ok := e.p.defined(in.index); !ok || e.p.free[callee] < 0 {
				e.publish()
			}
			e.op(opCall, e.p.to(in.index))
		case opCallIndirect:
			if e.p.lazy != nil {
				e.fillIfEmpty()
			}
			e.publish()
			e.d = append(e.d, r.b[start:r.pos]...)
		case opRefFunc:
			e.op(opGlobalGet, e.p.refGlobal(in.index))
		}
	}
	e.d = append(e.d, r.b[copied:]...)
}

// unpadded writes a prefix, and the opcode after it in one byte, because wazero's interpreter accepts no other
// form. It returns the position of the immediates.
func (e *emitter) unpadded(b []byte, start int, in instr) int {
	e.d = append(e.d, b[start], b[start+1]&0x7f)
	return start + 2 + in.padding
}

// loop writes the opcode of a loop, including its block type, and the charge.
func (e *emitter) loop(region int, opcode []byte) {
	at := e.shape.regions[region]
	if e.inLocal(region) && !e.inLocal(at.parent) {
		e.op(opGlobalGet, e.p.yieldGlobal())
		e.op(opLocalSet, e.ticks)
	}
	// On each way back to a loop's head, wazero reloads the registers that were in use where the loop began. A call empties them.
	// This one does nothing, because no table has such an entry.
	if at.dispatches && e.p.lazy != nil {
		e.i32(-1)
		e.op(opCall, e.p.fillFunc())
	}
	e.d = append(e.d, opcode...)
	if typ := opcode[1]; typ == typeEmpty || isValType(typ) {
		e.chargeAtHead(at.cost, e.inLocal(region))
	} else { // a branch to this loop may need parameters
		e.charge(at.cost, e.inLocal(region))
	}
}

// charge charges for a number of instructions, in a loop of its own.
func (e *emitter) charge(cost int, inLocal bool) {
	e.d = append(e.d, opLoop, typeEmpty)
	e.chargeAtHead(cost, inLocal)
	e.d = append(e.d, opEnd)
}

// chargeAtHead charges at the head of a loop. If the counter is negative, the guest yields, and the counter and the
// loop start again. So no path with a call joins the usual one: wazero places the yield out of the way, and the
// usual path keeps its registers and takes no jump.
//
// If the counter is in a local, each new value is also stored in the global. So the loop waits only for a register,
// not for a value that it has just stored. And the global is right, however the guest leaves the loop.
func (e *emitter) chargeAtHead(cost int, inLocal bool) {
	price := e.p.price(cost)
	get, set, counter := byte(opGlobalGet), byte(opGlobalSet), e.p.yieldGlobal()
	if inLocal {
		get, set, counter = opLocalGet, opLocalSet, e.ticks
	}
	e.op(get, counter)
	e.yieldIfNegative()
	e.i32(int32(min(int64(e.p.refill())+int64(price), math.MaxInt32)))
	e.op(set, counter)
	e.d = append(e.d, opBr, 1, opEnd)
	e.op(get, counter)
	e.i32(price)
	e.d = append(e.d, opI32Sub)
	if inLocal {
		e.op(opLocalTee, e.ticks)
	}
	e.op(opGlobalSet, e.p.yieldGlobal())
}

// chargeBulk charges for a bulk instruction. Its length is on the stack and stays there. If that uses up the
// counter, the guest yields before the instruction runs, because thousands of them may follow each other.
func (e *emitter) chargeBulk() {
	g := e.p.yieldGlobal()
	e.op(opLocalTee, e.operand)
	e.op(opGlobalGet, g)
	e.op(opLocalGet, e.operand)
	e.i32(bulkShift)
	e.d = append(e.d, opI32ShrU, opI32Sub)
	e.op(opGlobalSet, g)
	e.op(opGlobalGet, g)
	e.yieldIfNegative()
	e.i32(e.p.refill())
	e.op(opGlobalSet, g)
	e.d = append(e.d, opEnd)
}

// yieldIfNegative tests the value on the stack, and leaves the branch with the yield open.
//
// The order of the branches matters. wazero places the first one next, and continues with its registers where they
// join. So the first branch must not be the one with the call.
func (e *emitter) yieldIfNegative() {
	e.i32(0)
	e.d = append(e.d, opI32GeS, opIf, typeEmpty, opElse)
	e.op(opCall, e.p.yieldFunc())
}

// enter computes the function's depth from that of its caller, and compares it with the limit.
func (e *emitter) enter() {
	e.op(opGlobalGet, e.p.depthGlobal())
	e.i32(1)
	e.d = append(e.d, opI32Add)
	e.op(opLocalTee, e.depth)
	e.i32(e.p.o.MaxDepth)
	e.d = append(e.d, opI32LeU, opIf, typeEmpty, opElse)
	e.op(opCall, e.p.depthFunc())
	e.d = append(e.d, opUnreachable, opEnd)
}

// publish stores the depth for the function that is called next. Imports need it too, because they may call
// back.
func (e *emitter) publish() {
	if e.counted {
		e.op(opLocalGet, e.depth)
		e.op(opGlobalSet, e.p.depthGlobal())
	}
}

// wrapperBody appends a function with the same type as the defined function i. It calls i and then restores the
// depth, because functions leave it as it was at their last call.
func (p *plan) wrapperBody(d []byte, i int) []byte {
	f := p.m.funcs[i]
	params := uint32(len(p.m.types[f.typ].params))
	e := &emitter{p: p, d: append(d, 1, 1, typeI32)}
	e.op(opGlobalGet, p.depthGlobal())
	e.op(opLocalSet, params)
	for n := range params {
		e.op(opLocalGet, n)
	}
	e.op(opCall, p.to(uint32(i+len(p.m.funcImports))))
	e.op(opLocalGet, params)
	e.op(opGlobalSet, p.depthGlobal())
	e.d = append(e.d, opEnd)
	return e.d
}
