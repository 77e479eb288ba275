package rewrite

// The bases are locals that never change. One bounds check serves all accesses through a base.
const (
	frameBase = iota // the frame pointer
	zeroBase         // 0, for global variables and constants
	bases
	// allBases are their bits in part.ready. Go's registers come after localPC and localSP, so they have other bits.
	allBases = 1<<bases - 1
)

// The most bytes that are copied and cleared by loads and stores. For memory.copy wazero calls Go's memmove, and for
// memory.fill it does so once for each doubling.
const maxInlineCopy, maxInlineClear = 128, 512

// maxArguments limits the shared check above a frame. With package unsafe, a branch that is never taken can reach
// farther, and beyond the memory.
const maxArguments = 2 << 10

// folder improves the parts of a Go function. Go computes everything in 64 bits, and wazero folds nothing.
type folder struct {
	*goFunc
	folded []step
	ready  uint64 // see part.ready
	// known has the opI64Const or opFrame that a register was set to in this part.
	known [maxGoLocals]step
	// narrow has the local with the low half of a register, or 0. wazero knows a bound only for the very same value, so a
	// pointer must be narrowed only once.
	narrow   [maxGoLocals]int64
	operands [2]int64     // the locals for the addresses of a copy
	inlined  int          // the pieces so far; the function's size limits them, and so the growth of the code
	reaches  [bases]int64 // the end of the highest access through each base
}

// fold returns the improved code of a part. If negate is true, it leaves the opposite condition.
func (f *folder) fold(p *part, negate bool) []step {
	f.folded, f.ready = f.folded[:0], p.ready
	clear(f.known[:f.f.locals])
	for _, s := range p.code {
		f.push(s)
	}
	if negate {
		f.push(do(opI32Eqz))
	}
	f.useBases()
	return f.folded
}

// back returns the nth step before the last one.
func (f *folder) back(n int) step {
	if n >= len(f.folded) {
		return do(opNop)
	}
	return f.folded[len(f.folded)-1-n]
}

// replace replaces the last n steps.
func (f *folder) replace(n int, steps ...step) {
	f.folded = append(f.folded[:len(f.folded)-n], steps...)
}

func (f *folder) push(s step) {
	switch last := f.back(0); {
	case s.op == opLocalGet && f.known[s.n].op == opI64Const:
		f.replace(0, f.known[s.n])
	case s.op == opLocalGet && f.known[s.n].op == opFrame:
		f.replace(0, f.known[s.n], do(opExtend))
	case (s.op == opLocalSet || s.op == opLocalTee) && s.n > localSP:
		f.set(s)
	case s.op == opWrap && last.op == opExtend:
		f.replace(1)
	case s.op == opWrap && last.op == opI64Const:
		f.replace(1, with(opI32Const, int64(int32(last.n))))
	case s.op == opWrap && (last.op == opLocalGet || last.op == opLocalTee) && last.n < int64(f.f.locals):
		f.wrap(last.n)
	case s.op == opI64Add && last.op == opI64Const && f.back(1).op == opExtend && f.back(2).op == opFrame &&
		last.n >= 0 && last.n < maxFrame-f.back(2).n:
		f.replace(3, with(opFrame, f.back(2).n+last.n), do(opExtend))
	case s.op == opI64And && last == with(opI64Const, 1<<32-1):
		f.replace(1, do(opWrap), do(opExtend))
	case s.op == opI64Eqz && last.op == opExtend:
		f.replace(1)
		f.push(do(opI32Eqz))
	case s.op == opI64Eqz:
		f.replace(0, do(opI64Const), do(opI64Eq))
	case s.op == opI32Eqz && traits[last.op].opposite != 0:
		f.replace(1, do(traits[last.op].opposite))
	case s.op == opI32Eqz:
		f.replace(0, do(opI32Const), do(opI32Eq))
	case s.op != opPrefixMisc || last.op != opI32Const || last.n < 8 || f.inlined > len(f.code):
		f.replace(0, s)
	case s.sub == miscMemoryCopy && last.n <= maxInlineCopy:
		f.replace(1)
		f.copy(last.n)
	case s.sub == miscMemoryFill && last.n <= maxInlineClear && f.back(1) == do(opI32Const):
		f.replace(2)
		f.clear(last.n)
	default:
		f.replace(0, s)
	}
}

// set writes a register. wazero removes the write if no read is left.
func (f *folder) set(s step) {
	f.ready &^= 1 << s.n
	switch {
	case f.back(0).op == opI64Const:
		f.known[s.n] = f.back(0)
	case f.back(0).op == opExtend && f.back(1).op == opFrame:
		f.known[s.n] = f.back(1)
	default:
		f.known[s.n] = step{}
		f.replace(0, s)
		return
	}
	f.replace(0, with(opLocalSet, s.n))
	if s.op == opLocalTee {
		f.push(with(opLocalGet, s.n))
	}
}

// wrap narrows the register that the last step pushed.
func (f *folder) wrap(register int64) {
	if f.ready&(1<<register) != 0 {
		f.replace(1, with(opLocalGet, f.narrow[register]))
		return
	}
	f.ready |= 1 << register
	f.replace(0, do(opWrap), with(opLocalTee, f.need(&f.narrow[register], typeI32)))
}

// need adds a local unless it exists, and returns its index.
func (f *folder) need(local *int64, typ byte) int64 {
	if *local == 0 {
		*local = f.local(typ)
	}
	return *local
}

// popAddress takes an address from the stack, and returns a step that pushes it again.
func (f *folder) popAddress(local *int64) step {
	const window = 16
	above := 0 // the number of values above the address
	for n := 0; n < window && traits[f.back(n).op].straight; n++ {
		s := f.back(n)
		if above == 0 && (s.op == opFrame || s.op == opI32Const) {
			f.replace(0, do(opDrop))
			return s
		}
		if above -= int(traits[s.op].gives); above < 0 {
			break
		}
		above += int(traits[s.op].pops)
	}
	f.replace(0, with(opLocalSet, f.need(local, typeI32)))
	return with(opLocalGet, *local)
}

// pieces returns the width and the instructions for moving at least 8 bytes. The last piece may overlap the one
// before it.
func pieces(size int64) (width int64, load, store, zero byte) {
	if size < 16 {
		return 8, opI64Load, opI64Store, opI64Const
	}
	return 16, opVecLoad, opVecStore, opVecZero
}

// copy loads all pieces before it stores one, because the ranges may overlap.
func (f *folder) copy(size int64) {
	from := f.popAddress(&f.operands[0])
	to := f.popAddress(&f.operands[1])
	width, load, store, _ := pieces(size)
	at := int64(0)
	for ; at < size; at += width {
		f.inlined++
		f.replace(0, to, from, with(load, min(at, size-width)))
	}
	for at -= width; at >= 0; at -= width {
		f.replace(0, with(store, min(at, size-width)))
	}
}

func (f *folder) clear(size int64) {
	to := f.popAddress(&f.operands[0])
	width, _, store, zero := pieces(size)
	for at := int64(0); at < size; at += width {
		f.inlined++
		f.replace(0, to, do(zero), with(store, min(at, size-width)))
	}
}

// useBases turns the addresses in the frame and the constant ones into offsets from a base. It sets sub in the
// opBase that must check its bounds first.
func (f *folder) useBases() {
	memory := min(int64(f.m.memories[0].min)*PageSize, maxFrame)
	f.stack = f.stack[:0]
	for i := range f.folded {
		access := &f.folded[i]
		from := f.stack.pass(access.op, i)
		if from < 0 {
			continue
		}
		address, base := &f.folded[from], int64(frameBase)
		switch reach := address.n + access.reach(); {
		case address.op == opFrame && reach <= f.frame+maxArguments:
		case address.op == opI32Const && address.n >= 0 && reach <= memory:
			base = zeroBase
		default:
			continue
		}
		access.n += address.n
		f.reaches[base] = max(f.reaches[base], access.reach())
		*address = step{op: opBase, n: base, sub: byte(^f.ready >> base & 1)}
		f.ready |= 1 << base
	}
}
