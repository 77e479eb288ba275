package rewrite

import (
	"bytes"
	"slices"
)

// someCode is the size from which a compiler's code hardly ever does without constant data.
const someCode = 4 << 10

// LacksData reports whether a file seems to be cut off exactly after its code. Such a file is a valid module, which finds zeros
// in place of its texts and tables. It may then trap, or even report a success. Nothing in the format says that data must
// follow, so the code has to show it: it has a compiler's stack pointer, and is large or passes names to the host.
//
// This is a guess: a stripped C program without any text looks the same. It only searches bytes, so it needs no limits.
func LacksData(wasm []byte) bool {
	secs, _ := split(wasm) // a damaged module has none, and is refused later
	if len(secs) == 0 || secs[len(secs)-1].id != secCode {
		return false
	}
	has := func(id byte, part string) bool {
		return slices.ContainsFunc(secs, func(s section) bool { return s.id == id && bytes.Contains(s.body, []byte(part)) })
	}
	const mutableI32 = "\x7f\x01\x41" // and the beginning of its value
	return has(secGlobal, mutableI32) &&
		(len(secs[len(secs)-1].body) >= someCode || has(secImport, "attribute_read") || has(secImport, "call_start"))
}
