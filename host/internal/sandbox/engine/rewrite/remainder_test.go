package rewrite_test

import (
	"bytes"
	"fmt"
	"math"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/tetratelabs/wazero"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

// asOnArm64 meters a module as a host on arm64 does.
func asOnArm64(t *testing.T, core []byte) []byte {
	t.Helper()
	m, err := rewrite.Read(core)
	if err != nil {
		t.Fatal(err)
	}
	m.AsOnArm64()
	wasm, err := m.Meter(rewrite.Options{MaxDepth: 100})
	if err != nil {
		t.Fatal(err)
	}
	return wasm
}

// remainderModule exports f, which applies op to its two parameters. Its loop makes Meter add a local of its own.
func remainderModule(typ, op byte) []byte {
	body := []byte{0, 0x03, 0x40, 0x0b, 0x20, 0, 0x20, 1, op, 0x0b}
	wasm := addSection([]byte(rewrite.Header), 1, []byte{1, 0x60, 2, typ, typ, 1, typ})
	wasm = addSection(wasm, 3, []byte{1, 0})
	wasm = addSection(wasm, 7, []byte{1, 1, 'f', 0, 0})
	return addSection(wasm, 10, slices.Concat([]byte{1, byte(len(body))}, body))
}

func TestReplacedRemaindersKeepResultsAndTraps(t *testing.T) {
	values := []int64{0, 1, -1, 2, 7, -7, 1000, -1000, math.MinInt32, math.MaxInt32, math.MaxUint32, math.MinInt64, math.MaxInt64}
	for op, typ := range map[byte]byte{0x6f: tI32, 0x70: tI32, 0x81: tI64, 0x82: tI64} {
		core := remainderModule(typ, op)
		replaced, original := asOnArm64(t, core), []byte{0x20, 1, op}
		if bytes.Contains(replaced, original) {
			t.Errorf("the opcode %#x is still in the module", op)
		}
		if runtime.GOARCH != "arm64" && !bytes.Contains(meter(t, core, rewrite.Options{}), original) {
			t.Errorf("the opcode %#x is replaced on %s, which only makes it slower", op, runtime.GOARCH)
		}
		plain := newHost(t, wazero.NewRuntimeConfigInterpreter()).start(t, core)
		metered := newHost(t, wazero.NewRuntimeConfig()).start(t, replaced)
		for _, a := range values {
			for _, b := range values {
				if typ == tI32 {
					compare(t, plain, metered, "f", []uint64{uint64(uint32(a)), uint64(uint32(b))})
				} else {
					compare(t, plain, metered, "f", []uint64{uint64(a), uint64(b)})
				}
			}
		}
	}
}

// Generated modules have remainders beside all the other locals that Meter adds.
func TestReplacedRemaindersKeepModulesValid(t *testing.T) {
	for seed := range uint64(*generated) {
		if err := compiles(t.Context(), asOnArm64(t, generate(randomChoices(seed)))); err != nil {
			t.Errorf("seed %d: %v", seed, err)
		}
	}
}

// A cache folder can serve programs for both processors, which get different modules.
func TestRevisionNamesTheProcessor(t *testing.T) {
	if got := rewrite.AnyCode.Revision(); !strings.Contains(got, fmt.Sprintf(" %s ", runtime.GOARCH)) {
		t.Errorf("Revision() = %q, want %s in it", got, runtime.GOARCH)
	}
}
