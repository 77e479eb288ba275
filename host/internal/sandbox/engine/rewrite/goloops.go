package rewrite

import "slices"

// maxNesting limits loops within loops. Each level visits its parts once more, so the limit keeps the time linear.
const maxNesting = 16

// loop is a set of parts that can all reach each other, or the whole function.
type loop struct {
	outer *loop
	depth int
	head  *part
	// items are its own parts and the heads of the loops directly inside it. Branches among them go forward, or to head.
	items []*part
	// sides are the parts other than head at which the loop is entered, by the runtime or by a goto. WebAssembly enters a
	// loop only at its top. So such a loop begins with a test of the pc, which is 0 on the way to head.
	sides []*part
	label int // the level of its loop instruction
}

// place is where a part lies among the loops.
type place struct {
	in   *loop // the innermost one
	ways int   // the number of branches to the part
	// sideFrom is the outermost loop that has the part among its sides, or nil.
	sideFrom *loop
	// For the search: the order of the visit, from 1, and the lowest such number that the part can reach.
	visit, low int
	pending    bool
}

// successors returns taken and next. Either may be nil.
func (p *part) successors() [2]*part { return [2]*part{p.taken, p.next} }

// findLoops orders the parts that can be reached. It returns false if the loops are nested too deeply.
func (g *goFunc) findLoops() bool {
	g.whole.head = &g.parts[0]
	roots := []*part{g.whole.head}
	for n := len(g.parts) - 1; n >= 0; n-- { // backward, so that a row of empty parts is skipped as a whole
		p := &g.parts[n]
		p.in = &g.whole
		p.taken, p.next = p.taken.skipEmpty(), p.next.skipEmpty()
		if p.resumed && n > 0 {
			p.sideFrom = &g.whole
			roots = append(roots, p)
		}
	}
	if !g.whole.arrange(roots) {
		return false
	}
	for n := range g.parts {
		for _, to := range g.parts[n].successors() {
			if to != nil && g.parts[n].visit > 0 {
				to.enter(g.parts[n].in)
			}
		}
	}
	for n := range g.parts {
		p := &g.parts[n]
		for l := p.in; p.sideFrom != nil && l != p.sideFrom.outer; l = l.outer {
			if l.head != p {
				l.sides = append(l.sides, p)
			}
		}
	}
	return true
}

func (p *part) skipEmpty() *part {
	if p != nil && len(p.code) == 0 && p.taken == nil {
		return p.next
	}
	return p
}

// enter notes a branch to p from within a loop.
func (p *part) enter(from *loop) {
	p.ways++
	if l := p.entered(from); l != nil && l.head != p && (p.sideFrom == nil || l.depth < p.sideFrom.depth) {
		p.sideFrom = l
	}
}

// entered returns the outermost loop that a branch to p enters, or nil.
func (p *part) entered(from *loop) (outermost *loop) {
	for l := p.in; l != from; {
		if l.depth > from.depth {
			outermost, l = l, l.outer
		} else {
			from = from.outer
		}
	}
	return outermost
}

// arrange sets the items of l and of the loops in it.
func (l *loop) arrange(roots []*part) bool {
	if l.depth > maxNesting {
		return false
	}
	s := loopSearch{loop: l}
	for _, p := range roots {
		if p.in == l && p.visit == 0 {
			s.search(p)
		}
	}
	slices.Reverse(l.items)
	for _, p := range l.items {
		if p.in != l && !p.in.arrange([]*part{p}) {
			return false
		}
	}
	return true
}

// loopSearch finds the loops directly inside one, with Tarjan's algorithm for strongly connected components.
type loopSearch struct {
	*loop
	visits int
	stack  []*part
}

func (s *loopSearch) search(p *part) {
	s.visits++
	p.visit, p.low, p.pending = s.visits, s.visits, true
	at, repeats := len(s.stack), false
	s.stack = append(s.stack, p)
	for _, to := range p.successors() {
		if to == nil || to == s.head || to.in != s.loop {
			continue
		}
		if to.visit == 0 {
			s.search(to)
		}
		if to.pending {
			p.low, repeats = min(p.low, to.low), true
		}
	}
	if p.low != p.visit {
		return
	}
	p.pending = false
	if repeats {
		inner := &loop{outer: s.loop, depth: s.depth + 1, head: p}
		for _, member := range s.stack[at:] {
			member.in, member.visit, member.pending = inner, 0, false
		}
	}
	s.stack = s.stack[:at]
	s.items = append(s.items, p)
}
