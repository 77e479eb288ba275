package rewrite

import "slices"

// wazero v1.12.0 turns some instructions into several machine instructions, which write a temporary value more than once, and need
// another register in between. If its allocator takes the temporary's register for that, a part of these writes is lost.
//
// The allocator takes that register for two reasons. The other value is due in it at the end of the basic block, or at a call in the
// block. Or all other registers have values that seem to be needed sooner, because they are dead. Neither is possible in a block
// that has only this instruction, and leads to a block without other predecessors: nothing is due anywhere, and the other values
// all live longer. So Meter gives each such instruction a block of its own, which adds no jump to the machine code.

// fragile has these instructions, and fragileVectors those after opPrefixVec. Most are affected on only one processor.
var (
	fragile = opcodeSet( // on amd64
		[]byte{0x67, 0x68, 0x79, 0x7a}, // clz and ctz, on processors without such instructions
		[]byte{0x98, 0xa6},             // copysign
		[]byte{0xb5, 0xba},             // convert_i64_u
	)
	fragileVectors = opcodeSet(
		// On both.
		[]byte{0x22},                         // replace_lane of f64
		[]byte{0xd5, 0xdc, 0xdd, 0xde, 0xdf}, // mul and extmul of i64
		// On arm64.
		[]byte{0x20},                   // replace_lane of f32
		[]byte{0x64},                   // bitmask of i8
		[]byte{0x65, 0x66, 0x85, 0x86}, // narrow
		[]byte{0xba},                   // dot
		// On amd64.
		[]byte{0x07, 0x0f, 0x14},                   // splats of i8 and f64
		[]byte{0x0d, 0x52},                         // shuffle and bitselect
		[]byte{0x24, 0x2e, 0x38, 0xd7},             // ne
		[]byte{0x26, 0x28, 0x30, 0x32, 0x3a, 0x3c}, // lt_u and gt_u
		[]byte{0xda, 0xdb},                         // le_s and ge_s of i64
		[]byte{0x62, 0x6b, 0x6c, 0x6d},             // popcnt and shifts of i8
		[]byte{0x7f},                               // extadd_pairwise_i16x8_u
		[]byte{0xe8, 0xe9, 0xf4, 0xf5},             // min and max
		[]byte{0xf8, 0xf9, 0xfb, 0xfc, 0xfd, 0xff}, // trunc_sat, and convert from unsigned
	)
)

func opcodeSet(lists ...[]byte) (set [256]bool) {
	for _, op := range slices.Concat(lists...) {
		set[op] = true
	}
	return set
}

func isFragile(instruction []byte) bool {
	return fragile[instruction[0]] || (instruction[0] == opPrefixVec && fragileVectors[instruction[1]])
}

// beginBlock writes an empty block, after which wazero begins a basic block.
func (e *emitter) beginBlock() { e.d = append(e.d, opBlock, typeEmpty, opEnd) }

// isolate gives an instruction a basic block of its own.
func (e *emitter) isolate(instruction []byte) {
	e.beginBlock()
	e.d = append(e.d, instruction...)
	e.beginBlock()
}
