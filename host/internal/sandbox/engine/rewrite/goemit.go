package rewrite

import "slices"

// goEmitter writes a goFunc with direct branches and real loops. A label is the level of its block: the number of
// blocks around it.
type goEmitter struct {
	folder
	out     []step
	shared  []step
	level   int
	address int64 // the local for the return address of a guard
}

// The block for unwinding is the outermost one. Those for goFunc.exits follow.
const unwindLabel, firstExitLabel = 0, 1

// emit returns the new code of the function.
func (g *goFunc) emit() []step {
	e := &goEmitter{folder: folder{goFunc: g}, out: g.scratch[1][:0]}
	for n := range g.parts {
		g.parts[n].ready = ^uint64(0)
	}
	e.put(with(opGlobalGet, globalSP))
	if g.frame != 0 && len(g.whole.sides) > 0 { // a resumed function has its frame already
		e.put(with(opI32Const, returnAddress), with(opI32Const, returnAddress+g.frame))
		e.resumes()
		e.put(do(opSelect))
	} else {
		e.put(with(opI32Const, returnAddress+g.frame))
	}
	e.put(do(opI32Sub), with(opLocalSet, localSP))
	for range firstExitLabel + len(g.exits) {
		e.open(opBlock)
	}
	e.loop(&g.whole)
	for _, exit := range slices.Backward(g.exits) {
		e.close()
		sp := with(opFrame, exit.sp-returnAddress)
		e.put(sp, with(opGlobalSet, globalSP), sp, with(opLocalGet, e.need(&e.address, typeI64)), do(opI64Store),
			do(opI32Const), with(opCall, exit.callee), do(opDrop), with(opBr, e.depth(unwindLabel)))
	}
	e.close()
	e.put(with(opI32Const, 1), do(opEnd))
	g.scratch[1], g.scratch[2] = e.out, e.resolveBases(g.scratch[2][:0])
	return g.scratch[2]
}

func (e *goEmitter) put(steps ...step) { e.out = append(e.out, steps...) }

func (e *goEmitter) open(op byte) (label int) {
	e.put(do(op))
	e.level++
	return e.level - 1
}

func (e *goEmitter) close() {
	e.put(do(opEnd))
	e.level--
}

func (e *goEmitter) depth(label int) int64 { return int64(e.level - 1 - label) }

// resumes pushes whether the pc names another part than the first.
func (e *goEmitter) resumes() {
	e.put(with(opLocalGet, localPC), with(opI32Const, e.parts[0].last), do(opI32GtU))
}

// loop writes the items of a loop. Each follows the end of a block, unless only the item before it leads there.
//
// Where branches join, wazero gives a local a new name, and so forgets its bounds. A value on the operand stack
// keeps its name. So the bases wait there during each block.
func (e *goEmitter) loop(l *loop) {
	follows := func(i int) bool {
		if i == 0 || i == len(l.items) {
			return i == 0 && l.items[0] == l.head
		}
		p, before := l.items[i], l.items[i-1]
		return p.in == l && before.in == l && p.ways == 1 && p.sideFrom == nil && before.likely() == p
	}
	for i, p := range slices.Backward(l.items) {
		if !follows(i) {
			e.put(with(opBase, frameBase), with(opBase, zeroBase))
			p.label = e.open(opBlock)
		}
	}
	e.enterSides(l)
	if !follows(0) { // some parts of the function are reached only by resuming it
		e.put(with(opBr, e.depth(l.head.label)))
	}
	for i, p := range l.items {
		if !follows(i) {
			e.close()
			e.put(with(opSetBase, zeroBase), with(opSetBase, frameBase))
		}
		if p.in == l {
			e.part(p, follows(i+1))
			continue
		}
		p.in.label = e.open(opLoop)
		e.loop(p.in)
		e.close()
		e.put(do(opUnreachable))
	}
}

// side is a range of the pc, and the part that it leads to.
type side struct {
	first, last int64
	to          *part
	passOn      bool // to heads an inner loop, which looks at the pc itself
}

// enterSides branches to the side of a loop that the pc names, if any. That code comes first although it is unlikely,
// because wazero would otherwise order the function's blocks by it.
func (e *goEmitter) enterSides(l *loop) {
	if len(l.sides) == 0 {
		return
	}
	var sides []side
	for _, p := range l.sides {
		s := side{first: p.first, last: p.last, to: p}
		if inner := p.entered(l); inner != nil && inner.head != p {
			s.to, s.passOn = inner.head, true
		}
		if n := len(sides) - 1; n >= 0 && s.passOn && sides[n].passOn && sides[n].to == s.to {
			sides[n].last = s.last
		} else {
			sides = append(sides, s)
		}
	}
	e.resumes()
	e.open(opIf)
	e.put(with(opCheck, frameBase), with(opCheck, zeroBase))
	e.search(l, sides)
	e.put(do(opUnreachable), do(opElse))
	e.close()
}

// search branches to the side that the pc names. It goes on if there is none.
func (e *goEmitter) search(l *loop, sides []side) {
	if half := len(sides) / 2; half > 4 {
		e.put(with(opLocalGet, localPC), with(opI32Const, sides[half].first), do(opI32LtU))
		e.open(opIf)
		e.search(l, sides[:half])
		e.put(do(opElse))
		e.search(l, sides[half:])
		e.close()
		return
	}
	for _, s := range sides {
		e.put(with(opLocalGet, localPC), with(opI32Const, s.first))
		if s.first == s.last {
			e.put(do(opI32Eq))
		} else {
			e.put(do(opI32Sub), with(opI32Const, s.last-s.first), do(opI32LeU))
		}
		e.when(func() {
			if s.passOn {
				e.put(with(opBr, e.depth(s.to.label)))
			} else {
				e.jump(l, s.to)
			}
		})
	}
}

// when writes code that ends in a branch, and runs if the value on the stack is not 0.
func (e *goEmitter) when(leave func()) {
	e.out = appendUnlikely(e.out)
	e.level++
	leave()
	e.close()
}

// likely returns the successor that should follow p in the machine code. Go has put it next, except at the end of a
// loop.
func (p *part) likely() *part {
	if p.taken != nil && !p.taken.rare && (p.next.rare || p.next.in.depth < min(p.in.depth, p.taken.in.depth)) {
		return p.taken
	}
	return p.next
}

// part writes a part and its branches. If followed is true, its likely successor is written next.
func (e *goEmitter) part(p *part, followed bool) {
	switch {
	case p == p.in.head:
		p.ready = 0
	case p.ways != 1 || p.sideFrom != nil:
		p.ready &= allBases
	}
	likely, other := p.likely(), p.taken
	if likely != p.next {
		other = p.next
	}
	code := e.fold(p, likely != p.next)
	e.shared = e.share(e.shared[:0], code, e.f.locals+len(e.added))
	for _, s := range e.shared {
		switch s.op {
		case opGuard:
			g := e.guards[s.n]
			e.when(func() {
				e.put(with(opI64Const, g.address), with(opLocalSet, e.need(&e.address, typeI64)),
					with(opBr, e.depth(firstExitLabel+g.exit)))
			})
		case opUnwind:
			e.put(with(opBrIf, e.depth(unwindLabel)))
		default:
			e.put(s)
		}
	}
	if other != nil {
		other.ready &= e.ready
		e.when(func() { e.jump(p.in, other) })
	}
	if likely != nil {
		likely.ready &= e.ready
		if !followed {
			e.jump(p.in, likely)
		}
	}
}

// jump branches to a part from within a loop.
func (e *goEmitter) jump(from *loop, to *part) {
	l, label := to.entered(from), to.label
	switch {
	case l != nil:
		label = l.head.label
	case to == to.in.head:
		l, label = to.in, to.in.label
	}
	switch {
	case l == nil || len(l.sides) == 0:
	case to == l.head:
		e.put(do(opI32Const), with(opLocalSet, localPC))
	default:
		e.put(with(opI32Const, to.first), with(opLocalSet, localPC))
	}
	e.put(with(opBr, e.depth(label)))
}

// resolveBases appends the code with real instructions for the bases. Only now is it known how far each must be
// checked.
func (e *goEmitter) resolveBases(out []step) []step {
	locals := [bases]int64{frameBase: localSP}
	for _, s := range e.out {
		switch {
		case s.op == opFrame && s.n == 0:
			out = append(out, with(opLocalGet, localSP))
		case s.op == opFrame:
			out = append(out, with(opLocalGet, localSP), with(opI32Const, s.n), do(opI32Add))
		case s.op != opBase && s.op != opSetBase && s.op != opCheck:
			out = append(out, s)
		case e.reaches[s.n] > 0: // otherwise the function does not use this base
			local := e.need(&locals[s.n], typeI32)
			if s.op == opCheck || s.sub != 0 {
				out = appendCheck(out, local, e.reaches[s.n])
			}
			switch s.op {
			case opBase:
				out = append(out, with(opLocalGet, local))
			case opSetBase:
				out = append(out, with(opLocalSet, local))
			}
		}
	}
	return out
}
