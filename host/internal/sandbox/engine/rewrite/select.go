package rewrite

import "runtime"

// repairsSelects is true where wazero v1.12.0 miscompiles a select of floats or vectors.
const repairsSelects = runtime.GOARCH == "amd64"

const (
	opI32FromF32 = 0xbc // i32.reinterpret_f32
	opI64FromF64 = 0xbd
	opF32FromI32 = 0xbe
	opF64FromI64 = 0xbf
)

func isFloat(typ byte) bool { return typ == typeF32 || typ == typeF64 }

// repairSelect writes the function's next select.
//
// For floats and vectors, wazero puts the second operand into a register, and overwrites that if the condition holds. Its allocator
// is not told that the register is still needed, and may load the first operand into it. The select of integers lacks this fault,
// and wazero makes no other selects by itself.
func (e *emitter) repairSelect(instruction []byte) {
	typ := e.selects[0]
	e.selects = e.selects[1:]
	switch {
	case isFloat(typ):
		e.selectBits(typ)
	case typ == typeV128:
		e.isolate(instruction)
	default:
		e.d = append(e.d, instruction...)
	}
}

// selectBits chooses between two floats as integers, so a NaN keeps its bits.
func (e *emitter) selectBits(typ byte) {
	condition, second := e.spare, e.spare+1
	toBits, fromBits := byte(opI32FromF32), byte(opF32FromI32)
	if typ == typeF64 {
		second, toBits, fromBits = e.spare+2, opI64FromF64, opF64FromI64
	}
	e.op(opLocalSet, condition)
	e.d = append(e.d, toBits)
	e.op(opLocalSet, second)
	e.d = append(e.d, toBits)
	e.op(opLocalGet, second)
	e.op(opLocalGet, condition)
	e.d = append(e.d, opSelect, fromBits)
}
