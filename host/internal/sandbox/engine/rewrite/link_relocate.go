package rewrite

// use returns the index of a function, and keeps the function in the merged module. See encode.
func (l *linker) use(f *entity) uint32 {
	if !f.live {
		f.live = true
		l.live = append(l.live, f)
	}
	return f.index
}

func (l *linker) call(d []byte, f *entity) []byte { return appendU32(append(d, opCall), l.use(f)) }

// relocate appends a function of an instance, with the indices of the merged module.
func (l *linker) relocate(d []byte, in *instance, f *function) []byte {
	r := f.code.reader()
	d = append(d, r.bytes(f.instrs)...)
	if before := in.prologues[f]; before != nil {
		d = l.call(append(d, opLocalGet, 0), before)
	}
	copied := r.pos
	for r.more() {
		start := r.pos
		op := in.instr(r, f.locals).op
		if r.err != nil || !hasIndices(op) || opens(op) && r.b[start+1]&0xc0 == typeEmpty { // a value type, or none
			continue
		}
		immediates := &reader{b: r.b[:r.pos], pos: start + 1, base: r.base}
		d = l.relocateImmediates(append(d, r.b[copied:start+1]...), in, op, immediates)
		copied, r.err = immediates.pos, immediates.err
	}
	in.note(r)
	return append(d, r.b[copied:]...)
}

func (in *instance) note(r *reader) {
	if in.err == nil {
		in.err = r.err
	}
}

func hasIndices(op byte) bool {
	return opens(op) || op == opCall || op == opCallIndirect || op >= opGlobalGet && op <= opTableSet || op == opRefFunc || op == opPrefixMisc
}

// relocateImmediates appends the immediates of an instruction, up to the last one that changes.
func (l *linker) relocateImmediates(d []byte, in *instance, op byte, r *reader) []byte {
	elem := func(d []byte) []byte { return appendU32(d, in.firstElem+r.index(in.elems, "element segment")) }
	switch op {
	case opBlock, opLoop, opIf:
		return appendSigned(d, int64(in.typeIndex[r.signed(33)]))
	case opCall:
		return appendU32(d, l.use(in.spaces[KindFunction][r.u32()]))
	case opRefFunc:
		f := in.spaces[KindFunction][r.u32()]
		if !f.declared {
			f.declared = true
			l.declared = append(l.declared, f)
		}
		return appendU32(d, l.use(f))
	case opCallIndirect:
		return in.relocateTable(appendU32(d, in.typeIndex[r.u32()]), r)
	case opGlobalGet, opGlobalSet:
		return appendU32(d, in.spaces[KindGlobal][r.u32()].index)
	case opTableGet, opTableSet:
		return in.relocateTable(d, r)
	}
	sub := r.u32()
	switch d = appendU32(d, sub); sub {
	case 8, 9: // memory.init, data.drop
		return appendU32(d, in.firstSeg+r.index(in.dataCount, "data segment"))
	case 12: // table.init
		return in.relocateTable(elem(d), r)
	case 13: // elem.drop
		return elem(d)
	case 14: // table.copy
		return in.relocateTable(in.relocateTable(d, r), r)
	case 15, 16, 17: // table.grow, table.size, table.fill
		return in.relocateTable(d, r)
	}
	return d
}

func (in *instance) relocateTable(d []byte, r *reader) []byte {
	if i := r.index(len(in.spaces[KindTable]), "table"); r.err == nil {
		d = appendU32(d, in.spaces[KindTable][i].index)
	}
	return d
}

// relocateConst appends a constant expression. The reader has replaced each global by its value, if that is an integer.
func (l *linker) relocateConst(d []byte, in *instance, r *reader) []byte {
	if r.b[r.pos] == opGlobalGet {
		r.feature(unknownConstants)
	}
	d = in.copyConst(d, r, func(f uint32) uint32 { return l.use(in.spaces[KindFunction][f]) })
	in.note(r)
	return d
}

// relocateElem appends an element segment. An active one always names its table. copyElem explains the kinds.
func (l *linker) relocateElem(d []byte, in *instance, r *reader) []byte {
	kind := r.u32()
	if kind&1 != 0 {
		d = appendU32(d, kind)
	} else {
		which := &reader{b: []byte{0}}
		if kind&2 != 0 {
			which = r
		}
		d = in.relocateTable(appendU32(d, kind|2), which)
		in.note(which)
		d = l.relocateConst(d, in, r)
	}
	switch kind {
	case 0:
		d = append(d, 0)
	case 4:
		d = append(d, typeFuncref)
	default:
		d = append(d, r.byte())
	}
	n := r.u32()
	for d = appendU32(d, n); n > 0 && r.err == nil; n-- {
		if kind&4 != 0 {
			d = l.relocateConst(d, in, r)
		} else {
			d = appendU32(d, l.use(in.spaces[KindFunction][r.u32()]))
		}
	}
	return d
}
