package rewrite

import "runtime"

// onArm64 is true where Meter replaces remainders, and the instructions that have a substitute.
const onArm64 = runtime.GOARCH == "arm64"

// substitute returns code with the result of an instruction that wazero v1.12.0 miscompiles on arm64, and "" for all others.
func substitute(instruction []byte) string {
	switch string(instruction) {
	case "\x69": // i32.popcnt
		// wazero counts all 64 bits of the register, and a signed load sets the upper half.
		return "\xad\x7b\xa7" // i64.extend_i32_u, i64.popcnt, i32.wrap_i64
	case "\xfd\xc4\x01": // i64x2.bitmask
		// wazero writes the result's register several times. A block of its own does not help, because the result outlives it.
		// So the two signs move to the first lanes of an i32x4, whose other lanes become 0.
		return "\xfd\x0c\x04\x05\x06\x07\x0c\x0d\x0e\x0f\xff\xff\xff\xff\xff\xff\xff\xff" + // v128.const
			"\xfd\x0e\xfd\xa4\x01" // i8x16.swizzle, i32x4.bitmask
	}
	return ""
}
