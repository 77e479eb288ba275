package rewrite

// This file lowers types and instructions.

const functionValues = "references to functions as values"

// plain returns the type that takes the place of a value type.
func (l *lowerer) plain(typ byte) byte {
	switch typ {
	case typeExternref:
		return typeI32
	case typeFuncref:
		l.refuse(functionValues)
	}
	return typ
}

// plainTypes returns the items of the type section.
func (l *lowerer) plainTypes(types []funcType) (items [][]byte) {
	for _, t := range types {
		d := []byte{0x60}
		for _, list := range [][]byte{t.params, t.results} {
			d = appendU32(d, uint32(len(list)))
			for _, typ := range list {
				d = append(d, l.plain(typ))
			}
		}
		items = append(items, d)
	}
	return items
}

// function returns the new body of a function, whose instructions Read has checked.
func (l *lowerer) function(f *function) []byte {
	r := f.code.reader()
	d := appendU32(nil, r.u32())
	for range f.decls {
		d = appendU32(d, r.u32())
		d = append(d, l.plain(r.byte()))
	}
	for r.more() {
		start := r.pos
		in := l.m.instr(r, f.locals)
		d = append(d, l.instruction(in, r.b[start:r.pos])...)
	}
	return d
}

func (l *lowerer) instruction(in instr, raw []byte) []byte {
	r := reader{b: raw, pos: 1}
	switch in.op {
	case opCall:
		return withIndex(opCall, in.index+1)
	case opCallIndirect:
		r.u32()
		return l.callIndirect(in.index, r.u32())
	case opBlock, opLoop, opIf:
		if len(raw) == 2 {
			return []byte{in.op, l.plain(raw[1])}
		}
	case opSelectTyped:
		return []byte{in.op, 1, l.plain(raw[2])}
	case opRefNull:
		return zeroOf[l.plain(raw[1])]
	case opRefIsNull:
		return []byte{opI32Eqz}
	case opRefFunc:
		l.refuse(functionValues)
	case opMemoryGrow:
		return l.leave("memory.grow", 0)
	case opTableGet:
		return l.leaveTable("table.get", r.u32())
	case opTableSet:
		return l.leaveTable("table.set", r.u32())
	case opPrefixMisc:
		switch r.u32() {
		case 8:
			return l.leave("memory.init", r.u32())
		case 9:
			return l.leave("data.drop", r.u32())
		case 12, 13, 14:
			l.refuse("instructions table.init, table.copy and elem.drop")
		case 15:
			return l.leaveTable("table.grow", r.u32())
		case 16:
			return l.leave("table.size", r.u32())
		case 17:
			return l.leaveTable("table.fill", r.u32())
		}
	}
	return raw
}

// leftToScript has the types of the instructions that the script runs.
var leftToScript = map[string]funcType{
	"memory.grow": {[]byte{typeI32}, []byte{typeI32}},
	"memory.init": {[]byte{typeI32, typeI32, typeI32}, nil},
	"data.drop":   {},
	"table.get":   {[]byte{typeI32}, []byte{typeExternref}},
	"table.set":   {[]byte{typeI32, typeExternref}, nil},
	"table.grow":  {[]byte{typeExternref, typeI32}, []byte{typeI32}},
	"table.size":  {nil, []byte{typeI32}},
	"table.fill":  {[]byte{typeI32, typeExternref, typeI32}, nil},
}

// leave returns the call that leaves an instruction to the script.
func (l *lowerer) leave(op string, index uint32) []byte {
	t := leftToScript[op]
	return withIndex(opCall, l.stubFor(back{t.letters(), op, index}, t))
}

func (l *lowerer) leaveTable(op string, table uint32) []byte {
	if !l.isTable(table, externTable) {
		l.refuse(functionValues)
	}
	return l.leave(op, table)
}
