package engine_test

import (
	"bytes"
	"encoding/binary"
	"slices"
)

// These functions make modules that would be too large as text, or that depend on the host's functions.

// leb encodes an unsigned number.
func leb(v int) []byte { return binary.AppendUvarint(nil, uint64(v)) }

// sleb encodes the signed number of a constant.
func sleb(v int32) []byte {
	for d := []byte(nil); ; v >>= 7 {
		if c := byte(v & 0x7f); v>>6 == 0 || v>>6 == -1 {
			return append(d, c)
		} else {
			d = append(d, c|0x80)
		}
	}
}

func counted(parts ...[]byte) []byte {
	b := slices.Concat(parts...)
	return append(leb(len(b)), b...)
}

// vec encodes a vector: the number of items, and the items.
func vec(items ...[]byte) []byte { return append(leb(len(items)), slices.Concat(items...)...) }

func section(id byte, items ...[]byte) []byte {
	return append([]byte{id}, counted(vec(items...))...)
}

// function makes a function body from its code and the declarations of its locals.
func function(locals [][]byte, code ...[]byte) []byte {
	return counted(vec(locals...), slices.Concat(code...), []byte{opEnd})
}

func locals(n int, typ byte) []byte { return append(leb(n), typ) }

func exported(name string, kind, index byte) []byte {
	return append(counted([]byte(name)), kind, index)
}

func imported(module, name string, typ int) []byte {
	return slices.Concat(counted([]byte(module)), counted([]byte(name)), []byte{0}, leb(typ))
}

func signature(params, results []byte) []byte {
	return slices.Concat([]byte{0x60}, counted(params), counted(results))
}

func assemble(sections ...[]byte) []byte {
	return slices.Concat(append([][]byte{[]byte("\x00asm\x01\x00\x00\x00")}, sections...)...)
}

// many repeats a few bytes.
func many(n int, code ...byte) []byte { return bytes.Repeat(code, n) }

const (
	opUnreachable, opBlock, opLoop, opIf, opEnd, opBr, opBrIf, opBrTable, opCall = 0x00, 0x02, 0x03, 0x04, 0x0b, 0x0c, 0x0d, 0x0e, 0x10

	opDrop, opLocalGet, opLocalSet, opI32Load, opI64Load, opI32Store, opI64Store = 0x1a, 0x20, 0x21, 0x28, 0x29, 0x36, 0x37

	opI32Const, opI64Const, opI32LtU, opI32Add, opI32Mul, opI32And, opI32Shl, opI32WrapI64, opI64ExtendI32 = 0x41, 0x42, 0x49,
		0x6a, 0x6c, 0x71, 0x74, 0xa7, 0xad

	typeVoid, typeI32, typeI64 = 0x40, 0x7f, 0x7e
)
