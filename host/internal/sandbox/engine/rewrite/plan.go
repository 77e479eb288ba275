package rewrite

import "slices"

// unit is the number of instructions that a charge of 1 covers. Some instructions take a hundred times as long
// as others, for example loads that miss every cache and depend on each other.
const unit = 16

// bulkShift converts the number of bytes or entries that a bulk instruction works on to charges.
const bulkShift = 9

// freeCost limits the functions whose entry the callers pay for. Outside its loops, such a function runs at most freeCost
// instructions, including the entries that it pays for. A free function also has no loops, and calls only free ones.
const freeCost = 256

// hostCost is how many instructions a call of an import counts as. The host checks the time in all longer calls.
const hostCost = 128

// region is a part of a function that is charged as a whole, each time it runs. It is either the function
// without its loops, or a loop without the loops inside it.
type region struct {
	parent int  // the surrounding region; -1 for the function itself
	cost   int  // instructions on its longest path, including the prepaid ones of callees; until measure, all of its own
	calls  bool // has calls or bulk instructions, which change the global counter
	// dispatches is true if it has a br_table of dispatchSwitch bytes, as the main loop of an interpreter does.
	dispatches bool
}

// call is a call to a defined function from a region.
type call struct {
	region int
	callee int // index among the defined functions
}

// shape describes the control flow of one function. regions[0] is the function itself. The others are its
// loops, in the order of the code.
type shape struct {
	regions  []region
	calls    []call
	imports  []uint32 // the imports that it calls
	indirect bool     // calls through a table
	bulk     bool     // has bulk instructions
	// switches is true if the function has a br_table as large as that of an interpreter. Only then it has pathCosts.
	switches   bool
	pathCosts  []pathCost
	remainders bool // has rem_s or rem_u
	selects    bool // has a select of any type
}

// Module is a decoded module. Facts and Meter work on it. Several goroutines may use it. It shares memory with
// the bytes that it was read from.
type Module struct {
	m      *module
	shapes []shape
	// free holds the cost of each free function, and -1 for all others.
	free []int
	// prepaid holds what a caller pays for the entry of each function, and -1 for a function that charges for its own entry.
	prepaid []int
	// refs lists the functions that ref.func instructions refer to. refAt maps each to its position in refs.
	refs  []uint32
	refAt map[uint32]int
	// moves is true if the module has memory.copy or memory.fill.
	moves bool
	// These are the constants of the same names. Tests set them on other processors too.
	onArm64, repairsSelects bool
}

// plan is what Meter adds to a module.
type plan struct {
	*Module
	o Options
	// counted marks the functions that keep the depth of calls.
	counted []bool
	// wrapped lists the functions that get a wrapper for calls from outside, by their index among the defined
	// functions. wrapper maps that index to the position in wrapped.
	wrapped []int
	wrapper map[int]int
	// state holds the mutable globals. It is empty unless Options.ExportGlobals is set.
	state []Global
	// lazy holds the entries of the table if they are filled at their first call. Otherwise it is nil.
	lazy *entries
}

// Read decodes a module without custom sections. The error wraps ErrUnknown or ErrMalformed.
func Read(core []byte) (*Module, error) {
	m, err := parse(core)
	if err != nil {
		return nil, err
	}
	p := &Module{m: m, shapes: make([]shape, len(m.funcs)), refAt: map[uint32]int{},
		onArm64: onArm64, repairsSelects: repairsSelects}
	for i := range m.funcs {
		if err := p.scan(i); err != nil {
			return nil, err
		}
	}
	p.findFree()
	p.findPrepaid()
	for i := range m.funcs {
		p.measure(i)
	}
	return p, nil
}

func newPlan(m *Module, o Options) (*plan, error) {
	p := &plan{Module: m, o: o, counted: make([]bool, len(m.shapes)), wrapper: map[int]int{}}
	if o.Detach {
		if reasons := m.m.noDetach(); len(reasons) > 0 {
			return nil, inexact(reasons)
		}
	}
	if o.ExportGlobals {
		p.state = m.m.mutableGlobals()
	}
	p.lazy = m.m.lazyEntries(o.LazyTable)
	p.findCounted()
	p.wrap()
	return p, nil
}

// defined returns a function's index among the defined functions. It returns false for an imported one.
func (m *Module) defined(f uint32) (int, bool) {
	n := int(f) - len(m.m.funcImports)
	return n, n >= 0
}

// frame is an open block: the opcode that opened it, and the region that it belongs to.
type frame struct {
	op     byte
	region int
}

// scan reads a function's instructions.
func (m *Module) scan(i int) error {
	f := &m.m.funcs[i]
	r := f.code.reader()
	r.pos = f.instrs
	// Each local costs as much as an instruction, because it may take space on the stack, and the stack grows
	// between yields.
	s := shape{regions: []region{{parent: -1, cost: f.locals}}}
	open := []frame{{op: opBlock}}
	for len(open) > 0 {
		top := &open[len(open)-1]
		at := &s.regions[top.region]
		start := r.pos
		in := m.m.instr(r, f.locals)
		if r.err != nil {
			return r.err
		}
		at.cost++
		m.m.effects.add(in.effects)
		m.moves = m.moves || in.moves
		if in.bulk {
			at.calls, s.bulk = true, true
		}
		switch in.op {
		case opBlock, opIf:
			open = append(open, frame{in.op, top.region})
		case opLoop:
			open = append(open, frame{in.op, len(s.regions)})
			s.regions = append(s.regions, region{parent: top.region})
		case opElse:
			if top.op != opIf {
				r.malformed("else without if")
				return r.err
			}
			top.op = opElse
		case opEnd:
			if top.op == opLoop && at.calls {
				s.regions[at.parent].calls = true
			}
			open = open[:len(open)-1]
		case opCall:
			at.calls = true
			if callee, ok := m.defined(in.index); ok {
				s.calls = append(s.calls, call{top.region, callee})
			} else {
				s.imports = append(s.imports, in.index)
				at.cost += hostCost
			}
		case opBrTable:
			at.dispatches = at.dispatches || r.pos-start > dispatchSwitch
			s.switches = s.switches || r.pos-start > largeSwitch
		case opI32RemS, opI32RemU, opI64RemS, opI64RemU:
			s.remainders = true
		case opSelect, opSelectTyped:
			s.selects = true
		case opCallIndirect:
			at.calls = true
			s.indirect = true
		case opRefFunc:
			if _, known := m.refAt[in.index]; !known {
				m.refAt[in.index] = len(m.refs)
				m.refs = append(m.refs, in.index)
			}
			m.m.refer(in.index)
		}
	}
	r.end()
	m.shapes[i] = s
	return r.err
}

// findFree finds the free functions. It begins with functions that call nothing, and continues with their
// callers. So it never reaches recursive functions.
func (m *Module) findFree() {
	m.free = make([]int, len(m.shapes))
	waits := make([]int, len(m.shapes)) // number of calls to functions that are not known to be free yet
	callers := make([][]int, len(m.shapes))
	var ready []int
	for i, s := range m.shapes {
		m.free[i] = -1
		if len(s.regions) > 1 || s.indirect || len(s.imports) > 0 || s.regions[0].cost > freeCost {
			continue
		}
		if waits[i] = len(s.calls); waits[i] == 0 {
			ready = append(ready, i)
		}
		for _, c := range s.calls {
			callers[c.callee] = append(callers[c.callee], i)
		}
	}
	for len(ready) > 0 {
		i := ready[len(ready)-1]
		ready = ready[:len(ready)-1]
		cost := m.shapes[i].regions[0].cost
		for _, c := range m.shapes[i].calls {
			cost += m.free[c.callee]
		}
		if cost > freeCost {
			continue
		}
		m.free[i] = cost
		for _, caller := range callers[i] {
			if waits[caller]--; waits[caller] == 0 {
				ready = append(ready, caller)
			}
		}
	}
}

// findPrepaid finds the functions whose entry the callers pay for. It visits each function after its callees. A function that
// is called again on the way keeps its charge, so every recursion has one.
func (m *Module) findPrepaid() {
	const unseen, visiting = -3, -2
	m.prepaid = slices.Repeat([]int{unseen}, len(m.shapes))
	type visit struct{ function, done, cost int } // done counts its calls
	var path []visit
	enter := func(i int) {
		m.prepaid[i] = visiting
		path = append(path, visit{function: i, cost: m.shapes[i].regions[0].cost})
	}
	for i := range m.shapes {
		if m.prepaid[i] == unseen {
			enter(i)
		}
		for len(path) > 0 {
			v := &path[len(path)-1]
			s := &m.shapes[v.function]
			if v.done == len(s.calls) {
				if m.prepaid[v.function] != visiting || v.cost > freeCost || s.indirect {
					v.cost = -1
				}
				m.prepaid[v.function] = v.cost
				path = path[:len(path)-1]
				continue
			}
			c := s.calls[v.done]
			switch m.prepaid[c.callee] {
			case unseen:
				enter(c.callee)
				continue
			case visiting:
				m.prepaid[c.callee] = -1
			}
			if c.region == 0 {
				v.cost += max(0, m.prepaid[c.callee])
			}
			v.done++
		}
	}
}

// price is the charge for a number of instructions.
func (p *plan) price(cost int) int32 {
	return int32(min(int64(1+cost/unit), int64(p.o.Every)))
}

// refill is the counter's value after a yield. The counter is used up when it is negative. The charge that
// finds it negative yields, and subtracts nothing.
func (p *plan) refill() int32 { return p.o.Every - 2 }

// findCounted finds the functions that keep the depth: those with calls to functions that are not free. A free
// function never calls a counted one.
func (p *plan) findCounted() {
	if p.o.MaxDepth == 0 {
		return
	}
	for i, s := range p.shapes {
		p.counted[i] = s.indirect
		for _, c := range s.calls {
			if p.free[c.callee] < 0 {
				p.counted[i] = true
				break
			}
		}
	}
}

// wrap finds the counted functions that can be called from outside.
func (p *plan) wrap() {
	add := func(f uint32) {
		i, ok := p.defined(f)
		if !ok || !p.counted[i] {
			return
		}
		if _, dup := p.wrapper[i]; !dup {
			p.wrapper[i] = len(p.wrapped)
			p.wrapped = append(p.wrapped, i)
		}
	}
	for _, e := range p.m.exports {
		if e.kind == KindFunction {
			add(e.index)
		}
	}
	if p.m.start >= 0 {
		add(uint32(p.m.start))
	}
}
