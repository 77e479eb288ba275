package rewrite

import "slices"

// Go keeps the stacks of goroutines in the linear memory. To switch goroutines, all functions return 1: they unwind.
// Later the runtime calls each again, with the number of the place where it goes on: its pc. So Go compiles a
// function to numbered parts under one br_table, and every jump sets the pc and goes through that table.
//
// This file reads such a function as a graph. goloops.go finds its loops, gofold.go improves each part, and goemit.go
// writes direct branches. They rely on these conventions:
//
//   - A function is resumed only at its start, after a call, or at its call of deferreturn. Any other pc traps.
//   - A call that does not unwind has only popped its return address. unwindIfMoved removes the one exception.
//   - A function without a return instruction never returns to its caller. Nor do sigpanic and morestack, except that
//     the caller of morestack starts again.
//   - No import calls back into the guest, which could move the stack.
//   - A function's frame and arguments lie within the memory.
//
// The guest's memory is written exactly as before, except for the frame of a hash's block function (gohash.go). A
// function of any other form is treated as AnyCode.

// Go's registers.
const (
	localPC  = 0
	localSP  = 1 // a copy of globalSP
	globalSP = 0
	// maxGoLocals is more than Go ever uses, and few enough for one bit each.
	maxGoLocals = 60
	// returnAddress is the size of one. maxFrame is more than any frame has, and keeps offsets positive.
	returnAddress = 8
	maxFrame      = 1 << 28
)

// The sequences that Go's assembler writes.
var (
	loadSP  = []step{with(opGlobalGet, globalSP), with(opLocalSet, localSP)}
	lowerSP = moveSP(opI32Sub, anything)
	raiseSP = moveSP(opI32Add, anything)
	pushPC  = append(moveSP(opI32Sub, returnAddress),
		with(opLocalGet, localSP), with(opI64Const, anything), do(opI64Store))
	// afterCall unwinds if the callee did.
	afterCall    = slices.Concat(loadSP, []step{with(opBrIf, anything)})
	directCall   = slices.Concat(pushPC, []step{do(opI32Const), with(opCall, anything)}, afterCall)
	indirectCall = slices.Concat(pushPC, []step{with(opI64Const, 16), do(opI64ShrU), do(opWrap), with(opLocalSet, localPC),
		do(opI32Const), with(opLocalGet, localPC), with(opCallIndirect, anything)}, afterCall)
	goJump      = []step{with(opI32Const, anything), with(opLocalSet, localPC), with(opBr, anything)}
	goJumpIf    = slices.Concat([]step{do(opIf)}, goJump, []step{do(opEnd)})
	guardedCall = slices.Concat([]step{do(opIf)}, directCall, []step{do(opEnd)})
	unwindExit  = []step{do(opUnreachable), do(opEnd), with(opI32Const, 1), do(opEnd)}
	plainExit   = []step{do(opUnreachable), do(opEnd)}
)

// The positions of the return address and the callee in directCall.
const atAddress, atCallee = 6, 9

func moveSP(op byte, by int64) []step {
	return []step{with(opLocalGet, localSP), with(opI32Const, by), do(op), with(opLocalTee, localSP),
		with(opGlobalSet, globalSP)}
}

// ending says how a Go function can end.
type ending byte

const (
	eitherWay ending = iota
	neverReturns
	neverUnwinds
)

// isGo reports whether the decoded function begins and ends as Go's do.
func (o *optimizer) isGo() bool {
	t := o.m.types[o.f.typ]
	return string(t.params) == string(rune(typeI32)) && string(t.results) == string(rune(typeI32)) &&
		o.f.locals <= maxGoLocals && begins(o.code, loadSP...) && (ends(o.code, unwindExit...) || ends(o.code, plainExit...))
}

// findEndings sets o.endings, unless another tool has rearranged the module.
func (o *optimizer) findEndings() error {
	endings, known := make([]ending, o.m.allFuncs()), 0
	for i := range o.m.funcs {
		if len(o.m.funcs[i].code.body) > maxOptimized {
			continue
		}
		if err := o.decode(o.m, &o.m.funcs[i]); err != nil {
			return err
		}
		if o.isGo() {
			endings[len(o.m.funcImports)+i] = endingOf(o.code)
			known++
		}
	}
	if known >= len(o.m.funcs)*9/10 && len(o.m.memories) == 1 {
		o.endings = endings
	}
	return nil
}

func endingOf(code []step) ending {
	returns, unwinds := false, ends(code, unwindExit...)
	for i, s := range code {
		if s.op == opReturn {
			returns = true
			unwinds = unwinds || code[i-1] != do(opI32Const)
		}
	}
	switch {
	case !returns:
		return neverReturns
	case !unwinds:
		return neverUnwinds
	}
	return eitherWay
}

// unwindIfMoved changes a decoded function that switches stacks and then returns: systemstack. If the goroutine's
// stack has moved meanwhile, the function unwinds. The runtime then resumes its callers, which find their frames
// again.
func (o *optimizer) unwindIfMoved() {
	if o.endings == nil || !o.isGo() || !ends(o.code, unwindExit...) {
		return
	}
	switches, result := false, 0
	for i := range o.code {
		switches = switches || begins(o.code[i:], do(opWrap), with(opLocalTee, localSP), with(opGlobalSet, globalSP))
		if switches && begins(o.code[i:], do(opI32Const), do(opReturn)) {
			result = i
		}
	}
	if result == 0 {
		return
	}
	expected := o.local(typeI32)
	o.code = slices.Replace(o.code, result, result+1, with(opGlobalGet, globalSP), with(opLocalGet, expected), do(opI32Ne))
	o.code = slices.Insert(o.code, 0,
		with(opGlobalGet, globalSP), with(opI32Const, returnAddress), do(opI32Add), with(opLocalSet, expected))
}

// part is straight code. It goes on with taken if there is one and the value that it leaves is not 0, and otherwise
// with next. A part without next leaves the function.
type part struct {
	code        []step
	taken, next *part
	first, last int64 // the values of the pc that lead here
	resumed     bool  // the runtime may resume the function here
	rare        bool  // it panics or calls the write barrier

	place // set by findLoops
	// ready has a bit for each base that is checked when the part begins, and for each register whose narrow copy is
	// valid.
	ready uint64
	label int // the level of the block that ends before the part, or before the loop that it heads
}

// guard is a conditional call of sigpanic or morestack.
type guard struct {
	exit    int   // its index in goFunc.exits
	address int64 // its return address
}

// guardExit is the code that the guards with the same callee share. sp is SP minus the frame pointer.
type guardExit struct{ callee, sp int64 }

// maxExits is more than Go ever needs.
const maxExits = 4

// goFunc is a function of Go as a graph. Its code does not track SP: the frame pointer stays at the place where
// calls put their return address, and globalSP is written only before others can read it.
type goFunc struct {
	*optimizer
	parts  []part
	byPC   []*part
	frame  int64 // its size
	guards []guard
	exits  []guardExit
	hash   []step // see hashCall
	// looped and unwinds report whether the loop for jumps and the block for unwinding surround the parts.
	looped, unwinds bool
	whole           loop
}

// parseGo returns the decoded function i as a graph, or nil if it has anything that Go's compiler does not write.
func (o *optimizer) parseGo(i int) *goFunc {
	if o.endings == nil || !o.isGo() {
		return nil
	}
	g := &goFunc{optimizer: o, hash: o.hashCall(i)}
	if !g.split() {
		return nil
	}
	o.scratch[0] = o.scratch[0][:0]
	for n := range g.parts {
		if !g.parsePart(n) {
			return nil
		}
	}
	o.hashes = o.hashes || g.hash != nil
	return g
}

// split cuts the code into parts.
func (g *goFunc) split() bool {
	code := g.code[len(loadSP):]
	unwrap := func(op byte, tail int) bool {
		ok := len(code) > tail && code[0] == do(op)
		if ok {
			code = code[1 : len(code)-tail]
		}
		return ok
	}
	if g.unwinds = ends(code, unwindExit...); !g.unwinds {
		code = code[:len(code)-len(plainExit)]
	} else if !unwrap(opBlock, len(unwindExit)) {
		return false
	}
	g.looped = ends(code, do(opEnd)) && unwrap(opLoop, 1)
	count := 0
	for unwrap(opBlock, 0) {
		count++
	}
	if !begins(code, with(opLocalGet, localPC), with(opBrTable, anything), do(opEnd)) {
		return false
	}
	table := g.original(code[1])
	code = code[3:]
	g.parts = make([]part, 0, count)
	depth, from := 0, 0
	for i, s := range code {
		switch {
		case opens(s.op):
			depth++
		case s.op == opEnd && depth > 0:
			depth--
		case s.op == opEnd:
			g.parts = append(g.parts, part{code: code[from:i]})
			from = i + 1
		}
	}
	g.parts = append(g.parts, part{code: code[from:]})
	return len(g.parts) == count && g.number(&reader{b: table, pos: 1})
}

// number reads the br_table. It must name all parts in their order.
func (g *goFunc) number(table *reader) bool {
	at := -1
	for pc := range int64(table.u32()) + 1 {
		n := int(table.u32())
		if n >= len(g.parts) || n != at && n != at+1 {
			return false
		}
		p := &g.parts[n]
		if n != at {
			p.first = pc
		}
		p.last, at = pc, n
		g.byPC = append(g.byPC, p)
	}
	return at == len(g.parts)-1
}

// parsePart links part n to its successors, and replaces its code.
func (g *goFunc) parsePart(n int) bool {
	p := &g.parts[n]
	toLoop, toUnwind := int64(-2), int64(len(g.parts)-1-n) // the depths of branches; -2 matches none
	if g.looped {
		toLoop, toUnwind = toUnwind, toUnwind+1
	}
	if !g.unwinds {
		toUnwind = -2
	}
	if n+1 < len(g.parts) {
		p.next = &g.parts[n+1]
	}
	var call []step
	for _, pattern := range [][]step{directCall, indirectCall} {
		if call == nil && ends(p.code, pattern...) && ends(p.code, with(opBrIf, toUnwind)) {
			call = p.cut(len(pattern))
		}
	}
	if call == nil && ends(p.code, goJump...) && ends(p.code, with(opBr, toLoop)) {
		p.next = g.target(p.cut(len(goJump))[0])
	}
	if call == nil && p.next != nil && ends(p.code, goJumpIf...) && ends(p.code, with(opBr, toLoop+1), do(opEnd)) {
		p.taken = g.target(p.cut(len(goJumpIf))[1])
	}
	start := len(g.scratch[0])
	out, sp, ok := g.parseCode(g.scratch[0], p, toUnwind)
	switch {
	case !ok, p.next == &g.parts[0], p.taken == &g.parts[0]:
		return false
	case call == nil && p.taken == nil && (ends(out[start:], do(opReturn)) || ends(out[start:], do(opUnreachable))):
		p.next = nil
	case sp != returnAddress, call != nil && p.next == nil:
		return false
	case call != nil:
		out = g.parseCall(out, p, call, len(out) == start)
	case p.next == nil:
		out = append(out, do(opUnreachable))
	}
	g.scratch[0], p.code = out, out[start:]
	return true
}

// cut removes the last steps of the part and returns them.
func (p *part) cut(n int) []step {
	at := len(p.code) - n
	tail := p.code[at:]
	p.code = p.code[:at]
	return tail
}

func (g *goFunc) target(pc step) *part { return g.byPC[min(uint32(pc.n), uint32(len(g.byPC)-1))] }

// parseCall appends the call that ends a part. alone reports that the part does nothing else.
func (g *goFunc) parseCall(out []step, p *part, call []step, alone bool) []step {
	out = append(out, do(opFrame), with(opGlobalSet, globalSP), do(opFrame))
	out = append(out, call[atAddress:len(call)-len(afterCall)]...)
	how := eitherWay
	if callee := call[atCallee]; callee.op == opCall {
		how = g.endings[callee.n]
		p.resumed = p.resumed || alone && how == eitherWay // the callee may be deferreturn
	}
	switch how {
	case neverReturns:
		p.next, p.rare = nil, true
		return append(out, do(opReturn))
	case neverUnwinds:
		return append(out, do(opDrop))
	}
	p.next.resumed = true
	return append(out, do(opUnwind))
}

// parseCode appends the straight code of a part. sp is SP minus the frame pointer at its end.
func (g *goFunc) parseCode(out []step, p *part, toUnwind int64) (_ []step, sp int64, ok bool) {
	sp = returnAddress
	if p == &g.parts[0] {
		g.frame = frameSize(p.code)
		sp += g.frame
	}
	for code := p.code; len(code) > 0; {
		used := 1
		switch s := code[0]; {
		case sp < returnAddress || sp > maxFrame:
			return nil, 0, false
		case s == with(opLocalGet, localSP) && begins(code, lowerSP...):
			sp, used = sp-code[1].n, len(lowerSP)
			out = g.appendHashCall(out)
		case s == with(opLocalGet, localSP) && begins(code, raiseSP...):
			sp, used = sp+code[1].n, len(raiseSP)
		case s == with(opLocalGet, localSP):
			out = append(out, with(opFrame, sp))
		case s.op == opIf && begins(code, guardedCall...) && code[len(directCall)].n == toUnwind+1 && len(g.exits) < maxExits:
			out, used = append(out, g.addGuard(code[1:], sp)), len(guardedCall)
		case s.op == opCall && begins(code[1:], loadSP...): // of a helper with a convention of its own, or a tail call
			out, used = append(out, with(opFrame, sp), with(opGlobalSet, globalSP), s), 1+len(loadSP)
			p.rare = p.rare || len(g.m.types[g.m.typeOf(uint32(s.n))].params) == 0
			if begins(code[used:], do(opReturn)) { // SP stays as the callee left it
				out, used = append(out, do(opReturn)), used+1
			}
		case s.op == opReturn:
			out = append(out, with(opFrame, sp), with(opGlobalSet, globalSP), s)
		case s.op >= opBlock && s.op <= opCallIndirect, s.op >= opLocalGet && s.op <= opLocalTee && s.n <= localSP,
			(s.op == opGlobalGet || s.op == opGlobalSet) && s.n == globalSP:
			return nil, 0, false
		case s.op != opNop:
			out = append(out, s)
		}
		code = code[used:]
	}
	return out, sp, true
}

// frameSize returns by how much the first part lowers SP.
func frameSize(code []step) int64 {
	for i := range code {
		if begins(code[i:], lowerSP...) && !ends(code[:i], do(opIf)) {
			return code[i+1].n
		}
	}
	return 0
}

func (g *goFunc) addGuard(call []step, sp int64) step {
	exit := guardExit{call[atCallee].n, sp}
	if !slices.Contains(g.exits, exit) {
		g.exits = append(g.exits, exit)
	}
	g.guards = append(g.guards, guard{slices.Index(g.exits, exit), call[atAddress].n})
	return with(opGuard, int64(len(g.guards)-1))
}
