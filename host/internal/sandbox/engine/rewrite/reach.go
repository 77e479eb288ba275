package rewrite

// Reaches reports for every function, by its index, whether calling it can lead to an import that wanted
// accepts. An indirect call can lead to every function that a table may hold.
func (m *Module) Reaches(wanted func(Import) bool) []bool {
	total := m.m.allFuncs()
	callers := make([][]uint32, total)
	var indirect []uint32 // functions with indirect calls
	for i, s := range m.shapes {
		f := uint32(total - len(m.shapes) + i)
		for _, callee := range s.imports {
			callers[callee] = append(callers[callee], f)
		}
		for _, c := range s.calls {
			callee := total - len(m.shapes) + c.callee
			callers[callee] = append(callers[callee], f)
		}
		if s.indirect {
			indirect = append(indirect, f)
		}
	}
	inTable := make([]bool, total)
	for _, f := range m.m.referred {
		inTable[f] = true
	}
	reaches := make([]bool, total)
	var pending []uint32
	mark := func(functions ...uint32) {
		for _, f := range functions {
			if !reaches[f] {
				reaches[f] = true
				pending = append(pending, f)
			}
		}
	}
	f := uint32(0)
	for _, imp := range m.m.imports {
		if imp.Kind != KindFunction {
			continue
		}
		if wanted(imp) {
			mark(f)
		}
		f++
	}
	for len(pending) > 0 {
		f := pending[len(pending)-1]
		pending = pending[:len(pending)-1]
		mark(callers[f]...)
		if inTable[f] {
			mark(indirect...)
			indirect = nil
		}
	}
	return reaches
}
