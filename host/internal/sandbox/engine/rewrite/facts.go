package rewrite

import (
	"fmt"
	"strconv"
	"strings"
)

// maxState limits the number of mutable globals that are exported. Each is set again for every message, and
// costs the engine far more than its few bytes in the module.
const maxState = 1024

// Facts describes the state of a module's instances.
type Facts struct {
	// Globals are the mutable globals in the order of their indices.
	Globals []Global
	// Data are the active data segments, in the order in which they are applied. Data is empty if there are
	// reasons in NoDetach.
	Data []Segment
	// Start reports that the module has a start function.
	Start bool
	// Alters reports that the module has instructions that change tables or drop segments. An instance can then
	// be restored only while AlteredName is 0.
	Alters bool

	// NoRestore lists the reasons why an instance cannot be restored exactly by writing its memory and its
	// globals.
	NoRestore []string
	// NoDetach lists the reasons why Options.Detach fails. It includes those in NoRestore.
	NoDetach []string
}

// Global is a mutable global.
type Global struct {
	Index    uint32 // among all globals, imported ones first
	Type     byte   // as in api.ValueType; 0x7b is v128, 0x70 funcref
	Imported bool
	// Export is the name under which Options.ExportGlobals exports the global. If it is "", the global cannot
	// be restored, and Facts.NoRestore says why.
	Export string
}

// Segment is an active data segment. Instantiating the module writes Init at Offset. Init shares memory with
// the module.
type Segment struct {
	Offset uint32
	Init   []byte
}

// Facts returns what a host needs to keep and restore the state of the module's instances.
func (m *Module) Facts() Facts { return m.m.facts() }

func (m *module) facts() Facts {
	f := Facts{
		Globals:   m.mutableGlobals(),
		Start:     m.start >= 0,
		Alters:    m.effects.alters,
		NoRestore: m.noRestore(),
		NoDetach:  m.noDetach(),
	}
	for _, s := range m.data {
		if !s.passive && len(f.NoDetach) == 0 {
			f.Data = append(f.Data, Segment{s.offset, s.init})
		}
	}
	return f
}

// mutableGlobals lists the mutable globals. It gives an export name to each one that can be restored.
func (m *module) mutableGlobals() []Global {
	var list []Global
	for i, g := range m.globals {
		if g.mutable {
			list = append(list, Global{Index: uint32(i), Type: g.typ, Imported: g.imported})
		}
	}
	if len(list) > maxState {
		return list
	}
	for i := range list {
		if g := &list[i]; !g.Imported && isNumber(g.Type) {
			g.Export = ReservedPrefix + "global." + strconv.Itoa(int(g.Index))
		}
	}
	return list
}

func isNumber(typ byte) bool { return typ >= typeF64 && typ <= typeI32 }

func (m *module) noRestore() []string {
	var reasons []string
	add := func(format string, args ...any) {
		reasons = append(reasons, fmt.Sprintf(format, args...))
	}
	for _, imp := range m.imports {
		switch imp.Kind {
		case KindTable:
			add("the table %s.%s is imported", imp.Module, imp.Name)
		case KindMemory:
			add("the memory %s.%s is imported", imp.Module, imp.Name)
		}
	}
	state := m.mutableGlobals()
	if len(state) > maxState {
		add("it has %d mutable globals: at most %d can be restored", len(state), maxState)
		return reasons
	}
	for _, g := range state {
		switch {
		case g.Imported:
			add("mutable global %d is imported", g.Index)
		case g.Export == "":
			add("mutable global %d is not a number", g.Index)
		}
	}
	return reasons
}

func (m *module) noDetach() []string {
	reasons := m.noRestore()
	if m.effects.data {
		reasons = append(reasons, "data segments are used at run time")
	}
	var size uint64
	if len(m.memories) > 0 {
		size = uint64(m.memories[0].min) << 16
	}
	for i, s := range m.data {
		if s.passive {
			continue
		}
		if !s.constant {
			return append(reasons, fmt.Sprintf("the offset of data segment %d is imported", i))
		}
		if uint64(s.offset)+uint64(len(s.init)) > size {
			return append(reasons, fmt.Sprintf("data segment %d is outside the memory", i))
		}
	}
	return reasons
}

func inexact(reasons []string) error {
	return fmt.Errorf("%w: %s", ErrInexact, strings.Join(reasons, "; "))
}
