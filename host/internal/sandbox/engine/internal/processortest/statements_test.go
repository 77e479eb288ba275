package processortest

import (
	"slices"
	"strings"
)

// writer writes one routine.
type writer struct {
	*program
	code []byte
	// locals has the types of all locals. The first free ones are for any use, and the others each have one purpose.
	locals       string
	params, free int
	spare        map[byte]string // a local of each type for the next few instructions
	labels       []label
	cost, repeat int // repeat is how often the current instruction can run in one call
	// leaves is the chance in percent that an operand is simple, and favourite a kind of operand that this routine has many of.
	leaves, favourite int
}

type label struct {
	takes string // the types of a branch's values
	// endless marks a loop that counts its rounds at its end. A branch from its middle could repeat for ever.
	endless bool
}

// maxCost bounds the instructions that the calls of one routine may run.
const maxCost = 20_000

func newWriter(p *program, r routine) *writer {
	w := &writer{program: p, params: len(r.params), spare: map[byte]string{}, labels: []label{{takes: r.results}}, repeat: 1}
	w.locals = r.params + allTypes + p.typeList(pick(p, 0, 4, 12, 40, 80))
	w.free = len(w.locals)
	for _, typ := range []byte(allTypes) {
		w.spare[typ] = w.local(typ)
	}
	w.leaves, w.favourite = pick(p, 20, 50, 80), p.IntN(kindsOfValues)
	return w
}

func writeRoutine(p *program, r routine) (body string, cost int) {
	w := newWriter(p, r)
	for n := w.params; n < w.free; n++ {
		if typ := w.locals[n]; strings.IndexByte(p.palette, typ) >= 0 && p.IntN(8) > 0 {
			w.put(i32(0), loads[typ], "\x00", unsigned(p.IntN(maxOffset)), "\x21", unsigned(n))
		}
	}
	w.statements(pick(p, 0, 3, 8, 20), pick(p, 1, 2, 3, 4))
	w.hashLocals(pick(p, 0, 30, 100))
	if p.IntN(3) == 0 {
		w.leaveDeadValues()
	}
	w.values(r.results, 3)
	return w.body(), w.cost
}

// hashLocals keeps a percentage of the locals in use until here, so that there are more values than registers.
func (w *writer) hashLocals(share int) {
	for n := range w.free {
		if w.IntN(100) < share {
			w.put("\x20", unsigned(n))
			w.hash(w.locals[n])
		}
	}
}

// leaveDeadValues computes values after a loop that has filled all registers, as afterLoop does for one instruction.
func (w *writer) leaveDeadValues() {
	repeats, dead, sum := w.local('i'), pick[byte](w.program, 'F', 'F', 'I'), ""
	for range 32 {
		local := w.local(dead)
		w.put(i32(0), loads[dead], "\x00", unsigned(w.IntN(maxOffset)), "\x21", local)
		sum += "\x20" + local + digests[dead] + "\x7c"
	}
	w.put("\x03\x40\x23", hashGlobal, sum, "\x24", hashGlobal)
	w.put("\x20", repeats, "\x45\x22", repeats, "\x0d\x00\x0b") // two rounds
	for range 4 {
		typ := w.typ()
		w.value(typ, 2)
		w.hash(typ)
	}
}

func (w *writer) put(parts ...string) {
	for _, part := range parts {
		w.code = append(w.code, part...)
	}
	w.cost += w.repeat
}

// local adds a local, and returns its index.
func (w *writer) local(typ byte) string {
	w.locals += string(typ)
	return unsigned(len(w.locals) - 1)
}

func (w *writer) body() string {
	declared := unsigned(len(w.locals) - w.params)
	for _, typ := range encoded(w.locals[w.params:]) {
		declared += "\x01" + string(typ)
	}
	return declared + string(w.code) + "\x0b"
}

// anyOf returns the position of one of the types in list that are typ, or -1.
func (w *writer) anyOf(list string, typ byte) int {
	from := w.IntN(len(list))
	if n := strings.IndexByte(list[from:]+list[:from], typ); n >= 0 {
		return (from + n) % len(list)
	}
	return -1
}

func (w *writer) anyLocal(typ byte) string { return unsigned(w.anyOf(w.locals[:w.free], typ)) }

// hash takes a value from the stack into the program's digest.
func (w *writer) hash(typ byte) {
	w.withoutNaN(typ)
	if typ == 'v' {
		w.put("\x22", w.spare[typ], "\xfd\x1d\x00\x20", w.spare[typ], "\xfd\x1d\x01\x42\x05\x89\x7c") // both lanes
	} else {
		w.put(digests[typ])
	}
	w.put("\x23", hashGlobal, "\x42\x07\x89\x42\x03\x7e\x7c\x24", hashGlobal) // rotate, multiply and add
}

// consume takes values from the stack.
func (w *writer) consume(list string) {
	for _, typ := range slices.Backward([]byte(list)) {
		switch global := w.anyOf(w.globals, typ); {
		case w.IntN(8) == 0 && global >= 0:
			w.put("\x24", unsigned(global+1))
		case w.IntN(6) == 0:
			w.hash(typ)
		case w.IntN(20) == 0:
			w.put("\x1a")
		default:
			w.put("\x21", w.anyLocal(typ))
		}
	}
}

func (w *writer) statements(most, depth int) {
	for range w.IntN(most + 1) {
		w.statement(depth)
	}
}

func (w *writer) statement(depth int) {
	switch kind := w.IntN(20); {
	case kind < 2:
		w.store(depth)
	case kind < 4:
		if callee, ok := w.callee(""); ok {
			w.call(callee, depth)
			w.consume(w.routines[callee].results)
		}
	case kind < 8 && depth > 0:
		results := w.typeList(pick(w.program, 0, 0, 3))
		w.control(results, depth-1)
		w.consume(results)
	case kind == 8 && len(w.labels) > 1:
		to := w.target()
		w.values(w.label(to).takes, depth-1)
		w.condition(depth - 1)
		w.put("\x0d", unsigned(to))
		w.consume(w.label(to).takes)
	case kind == 9 && w.IntN(3) == 0:
		w.bulk(depth)
	default:
		list := string(w.typ()) + w.typeList(pick(w.program, 0, 0, 0, 3))
		w.values(list, depth)
		w.consume(list)
	}
}

var stores = map[byte][]string{
	'i': {"\x36", "\x3a", "\x3b"}, 'I': {"\x37", "\x3c", "\x3d", "\x3e"}, 'f': {"\x38"}, 'F': {"\x39"}, 'v': {"\xfd\x0b"},
}

func (w *writer) store(depth int) {
	typ := w.typ()
	w.address(depth)
	w.value(typ, depth)
	w.withoutNaN(typ)
	offset := "\x00" + unsigned(w.IntN(maxOffset))
	if size := w.IntN(8); typ == 'v' && size < 4 {
		w.put("\xfd", unsigned(0x58+size), offset, unsigned(w.IntN(16>>size))) // one lane
		return
	}
	w.put(pick(w.program, stores[typ]...), offset)
}

// bulk writes an instruction for which wazero calls Go.
func (w *writer) bulk(depth int) {
	op := pick(w.program, "\xfc\x0a\x00\x00", "\xfc\x0b\x00", "") // copy, fill
	if op == "" {
		w.put(i32(0), "\x40\x00\x1a") // memory.grow, and drop: a component's memory has another size
		return
	}
	w.address(depth - 1)
	w.address(depth - 1)
	w.masked(pick(w.program, 7, 31, maxOffset-1), depth-1)
	w.put(op)
}

func (w *writer) label(depth int) label { return w.labels[len(w.labels)-1-depth] }

// target returns the depth of a label for a branch.
func (w *writer) target() int {
	for {
		if depth := w.IntN(w.IntN(len(w.labels)) + 1); !w.label(depth).endless {
			return depth
		}
	}
}

// open begins a block, a loop or an if.
func (w *writer) open(op, params, results string, l label) {
	switch {
	case params == "" && results == "":
		w.put(op, "\x40")
	case params == "" && len(results) == 1:
		w.put(op, encoded(results))
	default:
		w.put(op, signed(int64(w.typeIndex(params, results))))
	}
	w.labels = append(w.labels, l)
}

func (w *writer) end() {
	w.put("\x0b")
	w.labels = w.labels[:len(w.labels)-1]
}

// control writes a construct with labels, which leaves results.
func (w *writer) control(results string, depth int) {
	params := w.typeList(pick(w.program, 0, 0, 0, 3))
	switch kind := w.IntN(8); {
	case kind < 3:
		w.values(params, depth)
		w.condition(depth)
		w.open("\x04", params, results, label{takes: results})
		w.arm(params, results, depth, true)
		if params != results || w.IntN(2) == 0 {
			w.put("\x05")
			w.arm(params, results, depth, false)
		}
		w.end()
	case kind < 5 && w.repeat < 30:
		w.loop(params, results, depth)
	case kind == 5:
		w.cases(results, depth)
	default:
		w.values(params, depth)
		w.open("\x02", params, results, label{takes: results})
		w.arm(params, results, depth, false)
		w.end()
	}
}

// arm writes the inside of a block. If it may leave, it can end with a branch, and with code that nothing reaches.
func (w *writer) arm(params, results string, depth int, mayLeave bool) {
	w.consume(params)
	w.statements(3, depth)
	if w.IntN(6) == 0 {
		w.setMany(depth)
	}
	if mayLeave && w.IntN(4) == 0 {
		to := w.target()
		w.values(w.typeList(1)+w.label(to).takes, depth)
		if to == len(w.labels)-1 && w.IntN(2) == 0 {
			w.put("\x0f")
		} else {
			w.put("\x0c", unsigned(to))
		}
		if w.IntN(2) == 0 {
			return
		}
		w.statements(1, depth)
	}
	w.values(results, depth)
}

// setMany changes most locals of one type, so that many values meet where the paths join.
func (w *writer) setMany(depth int) {
	typ := w.typ()
	for n := range w.free {
		if w.locals[n] == typ && w.IntN(8) > 0 {
			w.value(typ, min(depth, w.IntN(8)/7))
			w.put("\x21", unsigned(n))
		}
	}
}

// loop counts its rounds at its head or at its end.
func (w *writer) loop(params, results string, depth int) {
	counter, times, atHead := w.local('i'), 2+w.IntN(4), w.IntN(2) == 0
	countDown := "\x20" + counter + i32(1) + "\x6b\x22" + counter
	w.put(i32(times), "\x21", counter)
	w.repeat *= times
	w.open("\x02", "", params, label{takes: params})
	w.values(params, depth)
	w.open("\x03", params, params, label{takes: params, endless: !atHead})
	if atHead {
		w.put(countDown, "\x45\x0d\x01")
	}
	w.arm(params, params, depth, false)
	if atHead {
		w.put("\x0c\x00")
	} else {
		w.put(countDown, "\x0d\x00")
	}
	w.end()
	w.end()
	w.repeat /= times
	w.consume(params)
	w.values(results, depth)
}

// cases writes a br_table. A large one makes the engine treat the routine as an interpreter.
func (w *writer) cases(results string, depth int) {
	count, takes := 1+w.IntN(4), w.typeList(pick(w.program, 0, 0, 2))
	w.open("\x02", "", results, label{takes: results})
	for range count {
		w.open("\x02", "", takes, label{takes: takes})
	}
	entries := pick(w.program, 0, 1, 3, 7, 60, 250)
	w.values(takes, depth)
	w.masked(pick(w.program, 3, 7, 255, -1), depth)
	w.put("\x0e", unsigned(entries))
	for range entries + 1 {
		w.put(unsigned(w.IntN(count)))
	}
	for left := count - 1; left >= 0; left-- {
		w.end()
		if left > 0 && w.IntN(3) == 0 { // falls into the next case
			w.arm(takes, takes, depth, false)
			continue
		}
		w.arm(takes, results, depth, false)
		w.put("\x0c", unsigned(left))
	}
	w.end()
}
