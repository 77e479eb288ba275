package rewrite

import (
	"maps"
	"slices"
)

// encode writes the merged module, whose memory starts with the given number of pages. It has only the functions that the
// exports, the globals and the tables lead to. So everything is written twice: the first time finds these functions, and
// the second time has their indices.
func (l *linker) encode(pages uint32, exports map[string]*entity) ([]byte, error) {
	l.exportSection(exports)
	l.use(l.start)
	l.globalSection()
	l.elementSection()
	var scratch []byte
	size := 0
	for i := 0; i < len(l.live); i++ { // the list grows meanwhile
		if f := l.live[i]; f.host == nil {
			scratch = f.body(scratch[:0])
			size += len(scratch)
		}
	}
	var imports, functions, names []byte
	imported := slices.DeleteFunc(slices.Clone(l.live), func(f *entity) bool { return f.host == nil })
	defined := slices.DeleteFunc(slices.Clone(l.live), func(f *entity) bool { return f.host != nil })
	named := 0
	for i, f := range slices.Concat(imported, defined) {
		f.index = uint32(i)
		if f.host != nil {
			imports = appendU32(append(appendName(appendName(imports, f.host.Module), f.host.Name), byte(KindFunction)), f.typ)
		} else {
			functions = appendU32(functions, f.typ)
		}
		if f.name != "" {
			names = appendName(appendU32(names, f.index), f.name)
			named++
		}
	}
	code := make([]byte, 0, size+size/8)
	for _, f := range defined {
		scratch = f.body(scratch[:0])
		code = appendBytes(code, scratch)
	}
	data := l.dataSection()

	out := append(make([]byte, 0, len(code)+len(data)+len(names)+64<<10), Header...)
	out = appendSection(out, secType, len(l.types), l.typeSection())
	out = appendSection(out, secImport, len(imported), imports)
	out = appendSection(out, secFunction, len(defined), functions)
	out = appendSection(out, secTable, len(l.tables), l.tableSection())
	out = appendSection(out, secMemory, 1, appendU32([]byte{0}, pages))
	out = appendSection(out, secGlobal, len(l.globals), l.globalSection())
	out = appendSection(out, secExport, len(exports), l.exportSection(exports))
	out = appendBytes(append(out, secStart), appendU32(nil, l.start.index))
	out = appendSection(out, secElement, int(l.elems)+1, l.elementSection())
	out = appendSection(out, secDataCount, int(l.segments), nil)
	out = appendSection(out, secCode, len(defined), code)
	out = appendSection(out, secData, int(l.segments), data)
	for _, in := range l.instances {
		if in.err != nil {
			return nil, in.err
		}
	}
	return appendBytes(append(out, secCustom), appendSection(appendName(nil, nameSection), functionNames, named, names)), nil
}

func (l *linker) typeSection() (d []byte) {
	for _, t := range l.types {
		d = append(d, t...)
	}
	return d
}

func (l *linker) tableSection() (d []byte) {
	for _, t := range l.tables {
		if t.bounded {
			d = appendU32(appendU32(append(d, t.typ, 1), t.min), t.max)
		} else {
			d = appendU32(append(d, t.typ, 0), t.min)
		}
	}
	return d
}

func (l *linker) globalSection() (d []byte) {
	for _, g := range l.globals {
		mutable := byte(0)
		if g.global.mutable {
			mutable = 1
		}
		d = g.initial(append(d, g.global.typ, mutable))
	}
	return d
}

func (l *linker) exportSection(exports map[string]*entity) (d []byte) {
	for _, name := range slices.Sorted(maps.Keys(exports)) {
		e := exports[name]
		if e.kind == KindFunction {
			l.use(e)
		}
		d = appendU32(append(appendName(d, name), byte(e.kind)), e.index)
	}
	return d
}

// elementSection ends with a segment that declares the functions that code refers to, because their exports may be gone.
func (l *linker) elementSection() (d []byte) {
	for _, in := range l.instances {
		r := in.items(secElement)
		for n := in.elems; n > 0 && in.err == nil; n-- {
			d = l.relocateElem(d, in, r)
		}
	}
	d = appendU32(append(d, 3, 0), uint32(len(l.declared)))
	for _, f := range l.declared {
		d = appendU32(d, f.index)
	}
	return d
}

func (l *linker) dataSection() (d []byte) {
	for _, in := range l.instances {
		for _, s := range in.data {
			switch {
			case s.passive:
				d = append(d, 1)
			case s.constant:
				d = number{opI32Const, int64(int32(s.offset))}.appendTo(append(d, 0))
			default:
				r := &reader{}
				r.malformed("the offset of a data segment is not an i32")
				in.note(r)
			}
			d = appendBytes(d, s.init)
		}
	}
	return d
}
