package hosttest

import (
	"encoding/binary"
	"testing"
)

// Effects returns a small native module that carries out the operations in its payload. Op makes
// them.
func Effects(t testing.TB) []byte { return committed(t, "effects.wasm") }

// Op returns one operation for Effects. The letters are:
//   - g, p, c, d: kv_get, kv_put, kv_create and kv_delete, for the key a, the value b and a ttl of n ms
//   - s: message_send, with the head a and the body b
//   - r: return n
//   - t: count the runs in the message's state, and return a delay of 1 ms until there were n earlier ones
//
// The run's result has 4 bytes for each operation, its return value. After that of g comes the value.
func Op(letter byte, a string, n int64, b string) string {
	out := binary.LittleEndian.AppendUint16([]byte{letter}, uint16(len(a)))
	out = binary.LittleEndian.AppendUint64(out, uint64(n))
	out = binary.LittleEndian.AppendUint32(out, uint32(len(b)))
	return string(out) + a + b
}

// Results returns the return values in the result of a run. No operation may have been g with a value.
func Results(output []byte) (codes []int32) {
	for ; len(output) >= 4; output = output[4:] {
		codes = append(codes, int32(binary.LittleEndian.Uint32(output)))
	}
	return codes
}
