package rewrite

// An interpreter's loop has a few long cases, and mostly runs short ones. If each round paid for the longest case,
// the guest would yield every few bytecodes. So a round pays for about shortPath instructions, and a longer path
// pays the rest of its cost on its way.
const (
	shortPath      = 128
	largeSwitch    = 40 // bytes of a br_table
	dispatchSwitch = 200
	manyCases      = 8
	tailBytes      = 100
)

// pathCost is a charge before the instruction at an offset. It pays for that instruction and for the path that leads to
// it.
type pathCost struct{ at, cost int }

// paths follows the branches of one function, to find the longest path through each of its regions. A branch goes either
// forward or to the head of a loop, which is charged again. So one pass over the instructions is enough.
type paths struct {
	open   []label
	length []int // for each region, the longest path from its start to the current instruction
	tail   int   // the offset up to which the code is shared by many cases
}

// isLong reports whether the path to an offset must pay a pathCost. Short cases should not pay for the long ones that they
// join, so a tail that many share may be longer.
func (p *paths) isLong(region, at int) bool {
	return p.length[region] > 2*shortPath || p.length[region] > shortPath && at >= p.tail
}

// label is an open block. Its lengths are those of paths through its region.
type label struct {
	region   int
	skip     int // of the path that skips the first branch of an if
	end      int // of the longest path that branches to the end of the block
	branches int // their number
}

// measure sets the cost of each region of function i to its longest path, including what it pays for callees. The sum of all
// instructions would be far too much for the loop of an interpreter, which runs one of its hundreds of cases in each round.
// scan has checked the instructions.
func (m *Module) measure(i int) {
	f, regions := &m.m.funcs[i], m.shapes[i].regions
	r := f.code.reader()
	r.pos = f.instrs
	for n := range regions {
		regions[n].cost = 0
	}
	p := paths{open: []label{{}}, length: []int{f.locals}}
	for len(p.open) > 0 {
		n, start := p.open[len(p.open)-1].region, r.pos
		in := m.m.instr(r, f.locals)
		p.length[n] += m.cost(in)
		if s := &m.shapes[i]; s.switches && n > 0 && regions[n].calls && p.isLong(n, start) {
			s.pathCosts = append(s.pathCosts, pathCost{start, p.length[n]})
			p.length[n] = 0
		}
		regions[n].cost = max(regions[n].cost, p.length[n])
		if in.op == opEnd && p.open[len(p.open)-1].branches >= manyCases {
			p.tail = r.pos + tailBytes
		}
		p.step(in.op, r.b[start+1:r.pos])
	}
}

// cost returns the number of instructions that run for in without a charge of their own.
func (m *Module) cost(in instr) int {
	if in.op == opBlock { // it is only a label, and a switch has hundreds
		return 0
	}
	if in.op == opCallIndirect {
		return 1 + freeCost
	}
	if in.op != opCall {
		return 1
	}
	if callee, ok := m.defined(in.index); ok {
		return 1 + max(0, m.prepaid[callee])
	}
	return 1 + hostCost
}

// step moves past one instruction.
func (p *paths) step(op byte, immediates []byte) {
	top := &p.open[len(p.open)-1]
	length := &p.length[top.region]
	switch op {
	case opBlock:
		p.open = append(p.open, label{region: top.region})
	case opIf:
		p.open = append(p.open, label{region: top.region, skip: *length})
	case opLoop:
		p.open = append(p.open, label{region: len(p.length)})
		p.length = append(p.length, 0)
	case opElse:
		top.end = max(top.end, *length)
		*length = top.skip
	case opEnd:
		*length = max(*length, top.skip, top.end)
		p.open = p.open[:len(p.open)-1]
	case opBr, opBrIf, opBrTable:
		p.branch(op, &reader{b: immediates})
		if op != opBrIf {
			*length = 0
		}
	case opReturn, opUnreachable:
		*length = 0
	}
}

// branch notes the current path at all targets of a branch. If it leaves loops, the path of the target's region goes on
// from where it entered them.
func (p *paths) branch(op byte, targets *reader) {
	if op == opBrTable {
		targets.u32() // their number
	}
	for targets.more() {
		if depth := targets.u32(); int64(depth) < int64(len(p.open)) { // otherwise the engine refuses the module
			l := &p.open[len(p.open)-1-int(depth)]
			l.branches++
			l.end = max(l.end, p.length[l.region])
		}
	}
}
