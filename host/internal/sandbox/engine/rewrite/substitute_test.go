package rewrite_test

import (
	"bytes"
	"math"
	"runtime"
	"slices"
	"testing"

	"github.com/tetratelabs/wazero"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

// The package processortest shows on arm64 that the substitutes avoid the faults.
func TestSubstitutesKeepResults(t *testing.T) {
	const drop, wrap, extend = 0x1a, 0xa7, 0xad
	// This makes a vector of the two parameters: local.get, i64x2.splat, local.get, i64x2.replace_lane.
	vector := []byte{drop, drop, drop, 0x20, 0, 0xfd, 0x12, 0x20, 1, 0xfd, 0x1e, 1}
	values := []uint64{0, 1, 1 << 31, 1<<32 - 1, 1 << 32, 1 << 63, math.MaxInt64, math.MaxUint64}
	for name, c := range map[string]struct{ operand, instruction []byte }{
		"i32.popcnt":    {[]byte{drop, drop, wrap}, []byte{0x69}},
		"i64x2.bitmask": {vector, []byte{0xfd, 0xc4, 1}},
	} {
		original := append(c.instruction, extend)
		core := ternaryModule(tI64, slices.Concat(c.operand, original)...)
		replaced := asOnArm64(t, core)
		if bytes.Contains(replaced, original) {
			t.Errorf("%s is still in the module", name)
		}
		if runtime.GOARCH != "arm64" && !bytes.Contains(meter(t, core, rewrite.Options{}), original) {
			t.Errorf("%s is replaced on %s, which only makes it slower", name, runtime.GOARCH)
		}
		plain := newHost(t, wazero.NewRuntimeConfigInterpreter()).start(t, core)
		metered := newHost(t, wazero.NewRuntimeConfig()).start(t, replaced)
		for _, a := range values {
			for _, b := range values {
				compare(t, plain, metered, "f", []uint64{a, b, 0})
			}
		}
	}
}
