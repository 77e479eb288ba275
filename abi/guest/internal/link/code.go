package link

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
)

const (
	opUnreachable  = 0x00
	opBlock        = 0x02
	opLoop         = 0x03
	opIf           = 0x04
	opEnd          = 0x0b
	opCall         = 0x10
	opCallIndirect = 0x11
	opGlobalGet    = 0x23
	opGlobalSet    = 0x24
	opLoadByte     = 0x2d
	opStore        = 0x36
	opStoreByte    = 0x3a
	opConst        = 0x41
	opIsZero       = 0x45
	opAdd          = 0x6a

	emptyBlock = 0x40
)

// relocate runs the functions that wasm-ld writes to put addresses into globals and data, and leaves them empty.
func (lib *library) relocate() error {
	functions := lib.start
	if f, ok := lib.defined("__wasm_apply_data_relocs"); ok {
		functions = append(functions, f)
	}
	for _, f := range functions {
		own := f - (len(lib.functions) - len(lib.code))
		if own < 0 || lib.functions[f] != (signature{}) {
			return errors.New("its relocations are not those of wasm-ld")
		}
		r := &reader{rest: lib.code[own]}
		if lib.evaluate(r); r.err != nil {
			return fmt.Errorf("relocations: %w", r.err)
		}
		lib.code[own] = []byte{0, opEnd}
	}
	return nil
}

func (lib *library) evaluate(r *reader) {
	var stack []int
	pop := func() int {
		v := entry(r, stack, len(stack)-1)
		stack = stack[:max(len(stack)-1, 0)]
		return v
	}
	expect(r, 0, "a local variable")
	for r.more() {
		switch op := r.byte(); op {
		case opConst:
			stack = append(stack, int(int32(r.signed())))
		case opGlobalGet:
			stack = append(stack, lib.global(r).value)
		case opGlobalSet:
			lib.global(r).value = pop()
		case opAdd:
			sum := int32(pop() + pop())
			stack = append(stack, int(sum))
		case opStore:
			_, offset, value := r.number(), r.number(), pop()
			at := pop() + offset - lib.memory.at
			if at < 0 || at > len(lib.memory.data)-4 {
				r.fail("one lies outside the library's data")
				return
			}
			binary.LittleEndian.PutUint32(lib.memory.data[at:], uint32(value))
		case opEnd:
			return
		default:
			r.fail("instruction %#x is not supported", op)
		}
	}
}

func (lib *library) global(r *reader) *global {
	if g := pick(r, lib.globals); g != nil {
		return g
	}
	return &global{} // the reader has the error
}

func (lib *library) copyCode() error {
	l := lib.into
	for i, f := range lib.newFunctions[len(lib.functions)-len(lib.code):] {
		r := &reader{rest: lib.code[i]}
		l.code[f-(len(l.functions)-len(l.code))] = lib.translate(r)
		if r.err != nil {
			return fmt.Errorf("function %d: %w", i, r.err)
		}
	}
	return nil
}

// translate gives functions and types their new indices, and turns every global but the stack pointer into a constant.
func (lib *library) translate(r *reader) []byte {
	body := r.rest
	for range r.each { // local variables
		r.number()
		r.byte()
	}
	out := slices.Clone(body[:len(body)-len(r.rest)])
	for r.more() {
		from := r.rest
		switch op := r.byte(); op {
		case opCall:
			out = appendNumber(append(out, op), pick(r, lib.newFunctions))
		case opCallIndirect:
			out = append(appendNumber(append(out, op), pick(r, lib.newTypes)), 0)
			if r.number() != 0 {
				r.fail("a second table is not supported")
			}
		case opBlock, opLoop, opIf:
			result := int32(r.signed())
			if result >= 0 {
				result = int32(entry(r, lib.newTypes, int(result)))
			}
			out = appendSigned(append(out, op), result)
		case opConst: // wasm-ld pads addresses to five bytes
			out = appendConstant(out, int(int32(r.signed())))
		case opGlobalGet, opGlobalSet:
			if g := lib.global(r); g == lib.stack {
				out = append(out, op, 0)
			} else if op == opGlobalGet {
				out = appendConstant(out, g.value)
			} else {
				r.fail("to change a global is not supported")
			}
		default:
			skipOperands(r, op)
			out = append(out, from[:len(from)-len(r.rest)]...)
		}
	}
	return out
}

// skipOperands knows the instructions that stay as they are.
func skipOperands(r *reader, op byte) {
	switch {
	case op <= 0x01, op == 0x05, op == opEnd, op == 0x0f, op == 0x1a, op == 0x1b, op >= 0x45 && op <= 0xc4: // they have none
	case op == 0x0c, op == 0x0d, op >= 0x20 && op <= 0x22, op >= 0x3f && op <= 0x42: // branches, locals, pages, i64.const
		r.signed()
	case op == 0x0e: // br_table
		for range r.each {
			r.number()
		}
		r.number()
	case op >= 0x28 && op <= 0x3e: // loads and stores
		skipAddress(r)
	case op == 0x43: // f32.const
		r.take(4)
	case op == 0x44: // f64.const
		r.take(8)
	case op == 0xfc:
		skipBulkOperands(r)
	case op == 0xfd:
		skipVectorOperands(r)
	default:
		r.fail("instruction %#x is not supported: compile without exceptions, threads and tail calls", op)
	}
}

func skipAddress(r *reader) {
	r.number()
	r.signed()
}

func skipBulkOperands(r *reader) {
	switch op := r.number(); {
	case op < 8: // conversions
	case op == 10: // memory.copy
		r.take(2)
	case op == 11: // memory.fill
		r.take(1)
	default:
		r.fail("instruction 0xfc %d is not supported", op)
	}
}

func skipVectorOperands(r *reader) {
	switch op := r.number(); {
	case op <= 11, op == 92, op == 93: // loads and stores
		skipAddress(r)
	case op <= 13: // v128.const, shuffle
		r.take(16)
	case op >= 21 && op <= 34: // a lane
		r.take(1)
	case op >= 84 && op <= 91: // loads and stores of a lane
		skipAddress(r)
		r.take(1)
	}
}
