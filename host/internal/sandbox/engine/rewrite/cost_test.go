package rewrite_test

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/tetratelabs/wazero"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

// A function pays for its longest path: not for all branches together, and not for less than it can run.
func TestLongestPathIsCharged(t *testing.T) {
	type code = []byte
	work := bytes.Repeat(code{0x01}, 1600) // nops for 100 charges
	zero, block, loop, end := code{0x41, 0}, code{0x02, 0x40}, code{0x03, 0x40}, code{0x0b}
	when, otherwise := code{0x41, 0, 0x04, 0x40}, code{0x05}
	br := func(depth byte) code { return code{0x0c, depth} }
	tests := map[string]struct {
		code  []code
		works int
	}{
		"in a row":       {[]code{work, work}, 2},
		"if and else":    {[]code{when, work, otherwise, work, end, work}, 2},
		"long if":        {[]code{when, work, work, otherwise, end, work}, 3},
		"if that leaves": {[]code{work, when, zero, {0x0f}, end, work}, 2},
		"br":             {[]code{block, work, br(0), end, work}, 2},
		"br_if":          {[]code{block, work, zero, {0x0d, 0}, work, end}, 2},
		"br_table":       {[]code{block, block, block, work, zero, {0x0e, 1, 0, 1}, end, work, br(1), end, work, work, end}, 3},
		"out of a loop":  {[]code{block, work, loop, br(1), end, {0x00}, end, work}, 2},
		"through a loop": {[]code{work, loop, work, end, work}, 3},
	}
	for name, test := range tests {
		h := newHost(t, wazero.NewRuntimeConfig())
		wasm := withTable(append(slices.Concat(test.code...), zero...)...)
		m := h.start(t, meter(t, wasm, rewrite.Options{Every: 10_000}))
		for range 1000 {
			call(t, m, "f")
		}
		if want := 10 * test.works; h.yields < want-2 || h.yields > want+2 {
			t.Errorf("%s: %d yields, want about %d", name, h.yields, want)
		}
	}
}

// The loop of an interpreter pays for the case that it runs.
func TestCasesPayForThemselves(t *testing.T) {
	const rounds, long = 60, 16_000 // nops for 1000 charges
	for which, want := range [][2]int{{900, 1200}, {1, 20}} {
		code := slices.Concat(
			[]byte{1, 1, 0x7f, 0x03, 0x40, 0x02, 0x40, 0x02, 0x40, 0x41, byte(which), 0x0e, 100, 0}, bytes.Repeat([]byte{1}, 100),
			[]byte{0x0b}, bytes.Repeat([]byte{0x01}, long), []byte{0x10, 1, 0x0b},
			[]byte{0x20, 0, 0x41, 1, 0x6a, 0x22, 0, 0x41, rounds, 0x49, 0x0d, 0, 0x0b, 0x0b})
		wasm := rewrite.Header + "\x01\x04\x01\x60\x00\x00\x03\x03\x02\x00\x00\x07\x05\x01\x01f\x00\x00\x0a" +
			sized("\x02"+sized(string(code))+sized("\x00\x0b"))
		h := newHost(t, wazero.NewRuntimeConfig())
		m := h.start(t, meter(t, []byte(wasm), rewrite.Options{Every: 100 * rounds}))
		for range 100 {
			must(m.ExportedFunction("f").Call(t.Context()))
		}
		if h.yields < want[0] || h.yields > want[1] {
			t.Errorf("case %d: %d charges a round, want %v", which, h.yields, want)
		}
	}
}

// A short function has no charge of its own, even if it has a loop. A guest must not get its work for nothing in that way.
func TestCallersPayForShortFunctions(t *testing.T) {
	const rounds = 50
	short := strings.Repeat("\x01", 160) // nops for 10 charges
	emptyLoop := "\x03\x40\x0b"
	repeat := func(body string) string {
		return "\x01\x01\x7f\x03\x40" + body + "\x20\x00\x41\x01\x6a\x22\x00\x41" + string(rune(rounds)) + "\x49\x0d\x00\x0b\x0b"
	}
	call := func(function, times int) string { return strings.Repeat("\x10"+string(rune(function)), times) }
	// Function 2 calls function 1 again while the global, which counts the calls, is not a multiple of 8.
	recurse := "\x23\x00\x41\x01\x6a\x24\x00\x23\x00\x41\x07\x71\x04\x40" + call(1, 1) + "\x0b"
	for name, test := range map[string]struct {
		second, third string
		shorts        int // in each round
	}{
		"with a loop":      {short + emptyLoop, "", 1},
		"through another":  {call(2, 1), short + emptyLoop, 1},
		"too many of them": {call(2, 8), short + emptyLoop, 8},
		"in a recursion":   {call(2, 1), short + recurse, 8},
	} {
		wasm := rewrite.Header + "\x01\x04\x01\x60\x00\x00\x03\x04\x03\x00\x00\x00\x06\x06\x01\x7f\x01\x41\x00\x0b" +
			"\x07\x05\x01\x01f\x00\x00\x0a" +
			sized("\x03"+sized(repeat(call(1, 1)))+sized("\x00"+test.second+"\x0b")+sized("\x00"+test.third+"\x0b"))
		h := newHost(t, wazero.NewRuntimeConfig())
		m := h.start(t, meter(t, []byte(wasm), rewrite.Options{Every: 100 * rounds, MaxDepth: 100}))
		for range 100 {
			must(m.ExportedFunction("f").Call(t.Context()))
		}
		if minimum := 10 * test.shorts; h.yields < minimum-1 || h.yields > minimum*3/2 {
			t.Errorf("%s: %d charges a round, want a little over %d", name, h.yields, minimum)
		}
	}
}
