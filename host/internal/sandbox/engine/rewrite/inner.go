package rewrite

import (
	"bytes"
	"fmt"
	"slices"
)

// The form of an inner module, which a guest carries in a custom section. abi/INNER.md describes it.
const (
	InnerSection = "guesthand.inner." // and its number
	MaxInner     = 64                 // modules of one guest
	InnerImports = "guesthand_inner"  // the module of its only import
	InnerBack    = "back"             // that import
	InnerEnter   = "enter"            // its only export
	InnerSlots   = 20                 // the i64 parameters of both
	InnerResults = 8                  // their i64 results
)

var innerType = funcType{bytes.Repeat([]byte{typeI64}, InnerSlots), bytes.Repeat([]byte{typeI64}, InnerResults)}

// CheckInner checks that a core module has the form of an inner module, whoever has made it. It returns a bound for the
// bytes that wazero allocates for an instance.
func CheckInner(core []byte) (cost uint64, err error) {
	outline, err := ReadOutline(core)
	if err != nil {
		return 0, err
	}
	typ := Signature(innerType.params, innerType.results)
	if !slices.Equal(outline.Imports, []Import{{InnerImports, InnerBack, KindFunction, typ}}) {
		return 0, notInner("import only " + InnerImports + "." + InnerBack)
	}
	if e := outline.Exports; len(e) != 1 || e[0].Name != InnerEnter || e[0].Type != typ {
		return 0, notInner("export only " + InnerEnter)
	}
	read, err := Read(core)
	if err != nil {
		return 0, err
	}
	m := read.m
	switch {
	case !slices.Equal(m.memories, []memory{{}}):
		return 0, notInner("have one memory, without pages and without a maximum")
	case m.start >= 0, len(m.data) > 0, m.effects != effects{}, len(m.noDetach()) > 0:
		return 0, notInner(fmt.Sprintf("have no start function, and no state except for up to %d numbers", maxState))
	case len(m.tables) > 1, m.elems > 1:
		return 0, notInner("have at most one table and one element segment")
	}
	const instance, perGlobal, perReference, perEntry = 16 << 10, 192, 64, 8
	cost = instance + perGlobal*uint64(len(m.globals)+len(read.refs)) + perReference*uint64(len(m.referred))
	if m.elems > 0 {
		cost += perEntry * uint64(len(m.secs[secElement].body))
	}
	for _, t := range m.tables {
		cost += perEntry * uint64(t.min)
	}
	return cost, nil
}

func notInner(rule string) error {
	return fmt.Errorf("an inner module must %s: %w", rule, ErrMalformed)
}
