package rewrite

import (
	"cmp"
	"slices"
)

// The table of functions of an inner module never changes. If the script sees the table, it keeps a copy that can
// change. A call of an entry that may differ then takes a detour: through a stub behind the table's last entry, to the
// script. Programs add their callbacks at the end of the table, so their other calls stay direct.

const detourOp = "call_indirect"

// changedGlobal has the first entry that may differ from the script's. entryGlobal has the entry that is being called.
func (l *lowerer) changedGlobal() uint32 { return uint32(len(l.m.globals)) }
func (l *lowerer) entryGlobal() uint32   { return l.changedGlobal() + 1 }

func (l *lowerer) isTable(index uint32, element string) bool {
	return int64(index) < int64(len(l.Tables)) && l.Tables[index].Element == element
}

// table reads the entries, and makes the doors through which the script calls them.
func (l *lowerer) table() {
	for _, t := range l.Tables {
		if t.Element != functionTable {
			continue
		}
		if l.entries != nil {
			l.refuse("modules with several tables of functions")
			return
		}
		l.entries = make([]uint32, t.Initial)
	}
	all := l.m.items(secElement)
	for range l.m.elems {
		l.elementSegment(&reader{b: l.m.copyElem(nil, all, l.m.refer)})
	}
	if !l.shared {
		return
	}
	l.Changed = l.door(funcType{params: []byte{typeI32}}, withIndex(opGlobalSet, l.changedGlobal()))
	for _, f := range l.entries {
		door := noDoor
		if f != 0 {
			typ := l.m.typeOf(f - 1)
			door = l.door(l.m.types[typ], append(readSlot(nil, InnerSlots-1, typeI32), tableCall(typ)...))
		}
		l.Entries = append(l.Entries, door)
	}
}

// elementSegment applies a segment. copyElem explains the bits of its kind.
func (l *lowerer) elementSegment(r *reader) {
	kind := r.u32()
	if kind&1 != 0 { // only table.init and ref.func need it
		return
	}
	var table uint32
	if kind&2 != 0 {
		table = r.u32()
	}
	at, constant := l.m.dataOffset(r)
	if kind&2 != 0 {
		r.byte()
	}
	n := r.u32()
	switch {
	case !constant:
		l.refuse(dynamicLinking)
	case !l.isTable(table, functionTable), int64(at)+int64(n) > int64(len(l.entries)):
		l.refuse("element segments outside the table of functions")
	}
	for i := uint32(0); i < n && l.err == nil; i++ {
		if kind&4 == 0 {
			l.entries[at+i] = r.u32() + 1
		} else {
			l.entries[at+i] = l.elementExpression(r)
		}
	}
}

func (l *lowerer) elementExpression(r *reader) (entry uint32) {
	op := r.byte()
	index := r.u32()
	if r.byte() != opEnd || (op != opRefFunc && op != opRefNull) {
		l.refuse("computed elements")
	}
	if op != opRefFunc {
		return 0
	}
	return index + 1
}

func tableCall(typ uint32) []byte { return append(withIndex(opCallIndirect, typ), 0) }

func (l *lowerer) callIndirect(typ, table uint32) []byte {
	if !l.shared {
		return tableCall(typ)
	}
	detour, ok := l.detours[typ]
	if !ok {
		t := l.m.types[typ]
		detour = len(l.entries)
		l.detours[typ] = detour
		l.entries = append(l.entries, l.stubFor(back{"i" + t.letters(), detourOp, table}, t))
	}
	entry := withIndex(opGlobalGet, l.entryGlobal())
	return slices.Concat( // entry < changed ? entry : detour
		withIndex(opGlobalSet, l.entryGlobal()),
		entry, appendS32([]byte{opI32Const}, int32(detour)),
		entry, withIndex(opGlobalGet, l.changedGlobal()), []byte{opI32LtU, opSelect},
		tableCall(typ))
}

// elements returns one segment for the whole table, so that a host can fill it lazily. trap stands for empty entries.
func (l *lowerer) elements(trap uint32) []byte {
	d := appendU32([]byte{0, opI32Const, 0, opEnd}, uint32(len(l.entries)))
	for _, f := range l.entries {
		d = appendU32(d, cmp.Or(f, trap))
	}
	return d
}
