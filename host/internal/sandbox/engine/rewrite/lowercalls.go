package rewrite

import (
	"bytes"
	"slices"
	"strings"
)

// This file writes the code through which a lowered module and its script call each other.

var typeLetters = map[byte]byte{typeI32: 'i', typeI64: 'I', typeF32: 'f', typeF64: 'F', typeExternref: 'r', typeV128: '?', typeFuncref: '?'}

func lettersOf(types []byte) string {
	letters := make([]byte, len(types))
	for i, t := range types {
		letters[i] = typeLetters[t]
	}
	return string(letters)
}

func (t funcType) letters() string { return lettersOf(t.params) + ":" + lettersOf(t.results) }

// crosses reports whether the values of a call fit into the slots. One slot says what is called, and one may name an
// entry of the table.
func (t funcType) crosses() bool {
	return len(t.params) <= InnerSlots-2 && len(t.results) <= InnerResults && !strings.Contains(t.letters(), "?")
}

// The instructions that convert between a value and its slot: extend or wrap, and reinterpret.
var (
	toSlot   = map[byte][]byte{typeI32: {0xad}, typeExternref: {0xad}, typeF32: {0xbc, 0xad}, typeF64: {0xbd}}
	fromSlot = map[byte][]byte{typeI32: {0xa7}, typeExternref: {0xa7}, typeF32: {0xa7, 0xbe}, typeF64: {0xbf}}
)

var trapBody = []byte{0, opUnreachable, opEnd}

func withIndex(op byte, index uint32) []byte { return appendU32([]byte{op}, index) }

// readSlot appends the code that pushes a local with a slot as a value of the given type.
func readSlot(d []byte, local int, typ byte) []byte {
	return append(append(d, opLocalGet, byte(local)), fromSlot[typ]...)
}

// door returns the number of the export's case that runs the code. The code finds its arguments on the stack.
func (l *lowerer) door(t funcType, code []byte) int {
	if n, ok := l.doorAt[string(code)]; ok {
		return n
	}
	var d []byte
	var letters string
	if t.crosses() {
		letters = t.letters()
		for i, typ := range t.params {
			d = readSlot(d, 1+i, typ)
		}
		d = append(d, code...)
		for i, typ := range slices.Backward(t.results) {
			d = append(append(d, toSlot[typ]...), opLocalSet, byte(InnerSlots+i))
		}
	}
	l.doorAt[string(code)] = len(l.Doors)
	l.doorCode = append(l.doorCode, d)
	l.Doors = append(l.Doors, letters)
	return len(l.Doors) - 1
}

func (l *lowerer) functionDoor(f uint32) int {
	return l.door(l.m.types[l.m.typeOf(f)], withIndex(opCall, f+1))
}

func (l *lowerer) globalDoors(i uint32) {
	g := l.m.globals[i]
	doors := globalDoors{Get: l.door(funcType{results: []byte{g.typ}}, withIndex(opGlobalGet, i)), Set: noDoor, Mutable: g.mutable}
	if g.mutable || g.imported {
		doors.Set = l.door(funcType{params: []byte{g.typ}}, withIndex(opGlobalSet, i))
	}
	l.Globals[i] = doors
}

// enter returns the body of the export, which is a switch over the doors.
func (l *lowerer) enter() []byte {
	n := len(l.Doors)
	d := append([]byte{1, InnerResults, typeI64}, bytes.Repeat([]byte{opBlock, typeEmpty}, n+1)...)
	d = append(readSlot(d, 0, typeI32), withIndex(opBrTable, uint32(n))...)
	for i := range n + 1 {
		d = appendU32(d, uint32(i))
	}
	for i, code := range l.doorCode {
		d = append(append(d, opEnd), code...)
		d = append(d, withIndex(opBr, uint32(n-1-i))...)
	}
	d = append(d, opEnd)
	for i := range InnerResults {
		d = append(d, opLocalGet, byte(InnerSlots+i))
	}
	return append(d, opEnd)
}

func (l *lowerer) addBack(b back, stub funcType) {
	l.Backs = append(l.Backs, b)
	l.stubs = append(l.stubs, stub)
}

// stubFor returns the index of the function that leaves an instruction to the script.
func (l *lowerer) stubFor(b back, t funcType) uint32 {
	n, ok := l.backAt[b]
	if !ok {
		n = len(l.Backs)
		l.backAt[b] = n
		l.addBack(b, t)
	}
	return uint32(1 + len(l.m.funcs) + n)
}

// stub returns the body of the function that calls a back.
func (l *lowerer) stub(n int) []byte {
	t := l.stubs[n]
	if !t.crosses() {
		return trapBody
	}
	d := appendSigned([]byte{1, InnerResults, typeI64, opI64Const}, int64(n))
	unused := InnerSlots - 1 - len(t.params)
	if l.Backs[n].Op == detourOp {
		d = slices.Concat(d, withIndex(opGlobalGet, l.entryGlobal()), toSlot[typeI32])
		unused--
	}
	for i, typ := range t.params {
		d = append(append(d, opLocalGet, byte(i)), toSlot[typ]...)
	}
	d = append(d, bytes.Repeat([]byte{opI64Const, 0}, unused)...)
	d = append(d, opCall, 0)
	for i := InnerResults - 1; i >= 0; i-- {
		d = append(d, opLocalSet, byte(len(t.params)+i))
	}
	for i, typ := range t.results {
		d = readSlot(d, len(t.params)+i, typ)
	}
	return append(d, opEnd)
}
