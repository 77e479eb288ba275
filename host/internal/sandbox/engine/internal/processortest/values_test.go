package processortest

import (
	"encoding/binary"
	"math"
	"slices"
	"strings"
)

func i32(n int) string { return "\x41" + signed(int64(n)) }

// bits returns a value as the memory holds it. Many are at the edges of their type.
func (p *program) bits(typ byte) string {
	integer := pick(p, 0, 1, -1, p.Int64N(70), p.Int64N(70), 1<<p.IntN(64), 1<<p.IntN(64)-1, -1<<p.IntN(64),
		int64(p.Uint64()), int64(p.Uint64()))
	float := pick(p, float64(p.IntN(64))/4, p.NormFloat64(), 1000*p.NormFloat64(), float64(integer),
		pick(p, 0, math.Copysign(0, -1), math.Inf(1), math.Inf(-1), math.NaN(), 1e-40, 5e-324))
	switch typ {
	case 'i':
		return string(binary.LittleEndian.AppendUint32(nil, uint32(integer)))
	case 'I':
		return string(binary.LittleEndian.AppendUint64(nil, uint64(integer)))
	case 'f':
		return string(binary.LittleEndian.AppendUint32(nil, math.Float32bits(float32(float))))
	case 'F':
		return string(binary.LittleEndian.AppendUint64(nil, math.Float64bits(float)))
	}
	vector := ""
	for lane := allTypes[p.IntN(4)]; len(vector) < 16; {
		vector += p.bits(lane)
	}
	return vector
}

func (p *program) constant(typ byte) string {
	switch bits := p.bits(typ); typ {
	case 'i':
		return i32(int(int32(binary.LittleEndian.Uint32([]byte(bits)))))
	case 'I':
		return "\x42" + signed(int64(binary.LittleEndian.Uint64([]byte(bits))))
	default:
		return map[byte]string{'f': "\x43", 'F': "\x44", 'v': "\xfd\x0c"}[typ] + bits
	}
}

func (w *writer) constant(typ byte) { w.put(w.program.constant(typ)) }

// billion is in the range of every conversion to an integer.
var billion = map[byte]string{'f': "\x43\x28\x6b\x6e\x4e", 'F': "\x44\x00\x00\x00\x00\x65\xcd\xcd\x41"}

// withoutNaN replaces a NaN on the stack. Arithmetic may give a NaN any bits, so none may reach an instruction that shows them.
func (w *writer) withoutNaN(typ byte) {
	if equal, ok := map[byte]string{'f': "\x5b", 'F': "\x61"}[typ]; ok {
		w.put("\x22", w.spare[typ], billion[typ], "\x20", w.spare[typ], "\x20", w.spare[typ], equal, "\x1b")
	}
}

// withoutNaNLanes follows a vector instruction. If that can make a NaN, it clears those lanes.
func (w *writer) withoutNaNLanes(op byte) {
	equal := ""
	if op == 0x5e || (op >= 0x67 && op <= 0x6a) || (op >= 0xe3 && op <= 0xe9) {
		equal = "\xfd\x41"
	} else if slices.Contains([]byte{0x5f, 0x74, 0x75, 0x7a, 0x94}, op) || (op >= 0xef && op <= 0xf5) {
		equal = "\xfd\x47"
	}
	if equal != "" {
		w.put("\x22", w.spare['v'], "\x20", w.spare['v'], "\x20", w.spare['v'], equal, "\xfd\x4e") // and
	}
}

func (w *writer) values(list string, depth int) {
	if len(list) > 4 {
		depth = min(depth, 1)
	}
	for _, typ := range []byte(list) {
		w.value(typ, depth)
	}
}

const kindsOfValues = 12

// value writes code that leaves one value.
func (w *writer) value(typ byte, depth int) {
	if depth <= 0 || w.IntN(100) < w.leaves/2 {
		w.leaf(typ)
		return
	}
	depth--
	switch pick(w.program, w.favourite, w.IntN(kindsOfValues), w.IntN(kindsOfValues)) {
	case 0, 1:
		w.value(typ, depth)
		w.value(typ, depth)
		w.condition(depth)
		w.put(pick(w.program, "\x1b", "\x1b", "\x1c\x01"+encoded(string(typ))))
	case 2, 3:
		if callee, ok := w.callee(string(typ)); ok {
			w.call(callee, depth)
			w.consume(w.routines[callee].results[1:])
		} else {
			w.leaf(typ)
		}
	case 4:
		w.value(typ, depth)
		w.put("\x22", w.anyLocal(typ))
	case 5:
		w.load(typ, depth)
	case 6:
		w.control(string(typ), depth)
	case 7:
		w.lanes(typ, depth)
	default:
		w.compute(typ, depth)
	}
}

func (w *writer) leaf(typ byte) {
	switch kind, global := w.IntN(10), w.anyOf(w.globals, typ); {
	case kind < 2:
		w.constant(typ)
	case kind == 2 && global >= 0:
		w.put("\x23", unsigned(global+1))
	default:
		w.put("\x20", w.anyLocal(typ))
	}
}

func (w *writer) masked(mask, depth int) {
	w.value('i', depth)
	w.put(i32(mask), "\x71")
}

// condition is mostly a comparison, which wazero merges with the instruction that uses it.
func (w *writer) condition(depth int) {
	typ := w.typ()
	first := map[byte]int{'i': 0x46, 'I': 0x51, 'f': 0x5b, 'F': 0x61}[typ]
	count := map[byte]int{'i': 10, 'I': 10, 'f': 6, 'F': 6}[typ]
	switch kind := w.IntN(8); {
	case kind == 0:
		w.value('i', depth)
	case kind < 3 || typ == 'v':
		w.masked(1<<w.IntN(4), depth)
	default:
		w.compared(typ, depth)
		w.compared(typ, depth)
		w.put(unsigned(first + w.IntN(count)))
	}
	if w.IntN(6) == 0 {
		w.put("\x45") // eqz
	}
}

// compared writes an operand of a comparison. wazero has shortcuts for zero and for the result of an "and".
func (w *writer) compared(typ byte, depth int) {
	switch kind := w.IntN(8); {
	case kind == 0 && (typ == 'i' || typ == 'I'):
		w.put(map[byte]string{'i': "\x41\x00", 'I': "\x42\x00"}[typ])
	case kind == 1 && (typ == 'i' || typ == 'I'):
		w.values(string([]byte{typ, typ}), depth-1)
		w.put(map[byte]string{'i': "\x71", 'I': "\x83"}[typ])
	default:
		w.value(typ, depth)
	}
}

// address is often a local that other accesses use too, because wazero and the optimizer then leave out checks.
func (w *writer) address(depth int) {
	switch base := w.spare['i']; w.IntN(4) {
	case 0:
		w.put(i32(w.IntN(addressMask)))
	case 1:
		w.put("\x20", base)
	case 2:
		w.masked(addressMask, depth-1)
		w.put("\x22", base)
	default:
		w.masked(addressMask, depth-1)
	}
}

func (w *writer) load(typ byte, depth int) {
	w.address(depth)
	op := loads[typ]
	switch narrow := w.IntN(2) == 0; {
	case narrow && typ == 'i':
		op = unsigned(0x2c + w.IntN(4))
	case narrow && typ == 'I':
		op = unsigned(0x30 + w.IntN(6))
	case narrow && typ == 'v':
		op = "\xfd" + unsigned(pick(w.program, 1+w.IntN(10), 1+w.IntN(10), 0x5c+w.IntN(2)))
	}
	w.put(op, "\x00", unsigned(w.IntN(maxOffset)))
}

// laneKinds have the opcodes that extract and replace the lanes of each size.
var laneKinds = []struct {
	typ                     byte
	count, extract, replace int
}{{'i', 16, 0x15, 0x17}, {'i', 16, 0x16, 0x17}, {'i', 8, 0x18, 0x1a}, {'i', 8, 0x19, 0x1a}, {'i', 4, 0x1b, 0x1c},
	{'I', 2, 0x1d, 0x1e}, {'f', 4, 0x1f, 0x20}, {'F', 2, 0x21, 0x22}}

// lanes writes one of the vector instructions that have immediates.
func (w *writer) lanes(typ byte, depth int) {
	lane := pick(w.program, laneKinds...)
	switch kind := w.IntN(4); {
	case !strings.Contains(w.palette, "v"):
		w.compute(typ, depth)
	case typ != 'v':
		for lane.typ != typ {
			lane = pick(w.program, laneKinds...)
		}
		w.value('v', depth)
		w.put("\xfd", unsigned(lane.extract), unsigned(w.IntN(lane.count)))
	case kind == 0:
		w.values("vv", depth)
		w.put("\xfd\x0d") // shuffle
		for range 16 {
			w.put(unsigned(w.IntN(32)))
		}
	case kind == 1:
		size := w.IntN(4)
		w.address(depth)
		w.value('v', depth)
		w.put("\xfd", unsigned(0x54+size), "\x00", unsigned(w.IntN(maxOffset)), unsigned(w.IntN(16>>size))) // loads a lane
	default:
		w.value('v', depth)
		w.value(lane.typ, depth)
		w.withoutNaN(lane.typ)
		w.put("\xfd", unsigned(lane.replace), unsigned(w.IntN(lane.count)))
	}
}

// compute writes an instruction without immediates, with operands on which it does not trap.
func (w *writer) compute(typ byte, depth int) {
	if len(w.byResult[typ]) == 0 {
		w.leaf(typ)
		return
	}
	in := pick(w.program, w.byResult[typ]...)
	operands := in.shape[:len(in.shape)-1]
	w.values(operands, depth)
	switch op, last := in.code[0], operands[len(operands)-1]; {
	case op >= 0x6d && op <= 0x70: // the divisor becomes neither 0 nor -1
		w.put("\x41\x02\x72\x41\x7e\x71")
	case op >= 0x7f && op <= 0x82:
		w.put("\x42\x02\x84\x42\x7e\x83")
	case (op >= 0xa8 && op <= 0xab) || (op >= 0xae && op <= 0xb1): // truncations get abs and min
		w.withoutNaN(last)
		w.put(map[byte]string{'f': "\x8b" + billion['f'] + "\x96", 'F': "\x99" + billion['F'] + "\xa4"}[last])
	case op == 0x98, op == 0xa6, op == 0xbc, op == 0xbd, op == 0xfd: // copysign, reinterpret, splat
		w.withoutNaN(last)
	}
	w.put(in.code)
	if in.code[0] == 0xfd {
		w.withoutNaNLanes(in.code[1])
	}
}

// callee looks for a routine whose results begin with first, and which is cheap enough to call here.
func (w *writer) callee(first string) (n int, ok bool) {
	for _, n := range w.Perm(len(w.routines)) {
		if strings.HasPrefix(w.routines[n].results, first) && w.affords(n) {
			return n, true
		}
	}
	return 0, false
}

func (w *writer) affords(callee int) bool { return w.cost+w.repeat*w.routines[callee].cost < maxCost }

func (w *writer) call(callee, depth int) {
	r := w.routines[callee]
	w.cost += w.repeat * r.cost
	w.values(r.params, depth)
	if w.IntN(4) > 0 {
		w.put("\x10", unsigned(callee))
		return
	}
	w.put(i32(callee))
	other := slices.IndexFunc(w.routines, func(o routine) bool { return o.params == r.params && o.results == r.results })
	if w.affords(other) {
		w.cost += w.repeat * w.routines[other].cost
		w.put(i32(other))
		w.condition(depth - 1)
		w.put("\x1b")
	}
	w.masked(w.tableSize-1, depth-1)
	w.put(i32(routinesPerProgram), "\x6c\x6a\x11", unsigned(w.typeIndex(r.params, r.results)), "\x00") // mul, add, call_indirect
}
