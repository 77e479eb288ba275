package rewrite

import "slices"

// someCode is the size from which a compiler's code hardly ever does without constant data.
const someCode = 4 << 10

// LacksData reports whether a file seems to be cut off exactly after its code. Such a file is a valid module, which finds zeros
// in place of its texts and tables. It may then trap, or even report a success. Nothing in the format says that data must
// follow, so the code has to show it: it has a compiler's stack pointer, and is large or passes names to the host.
func LacksData(wasm []byte) bool {
	secs, err := split(wasm)
	if err != nil || len(secs) == 0 || secs[len(secs)-1].id != secCode {
		return false
	}
	m, err := parse(wasm)
	if err != nil || len(m.memories) == 0 || !slices.ContainsFunc(m.globals, func(g global) bool { return g.mutable && g.typ == typeI32 }) {
		return false
	}
	return len(m.secs[secCode].body) >= someCode ||
		slices.ContainsFunc(m.imports, func(im Import) bool { return im.Name == "attribute_read" || im.Name == "call_start" })
}
