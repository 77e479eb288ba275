package rewrite_test

import (
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

// generator makes a valid module from any sequence of choices, so that a fuzzer can provide them.
type generator struct {
	choices []byte
	types   []signature
	funcs   []int // their types
	globals []genGlobal
	locals  []byte
	result  []byte
	labels  [][]byte // the types of the values that a branch to each label takes
	passive bool     // has passive segments, element 1 and data 1
	d       []byte
}

type signature struct{ params, results []byte }

type genGlobal struct {
	typ     byte
	mutable bool
}

const (
	tI32 = 0x7f
	tI64 = 0x7e
	tF32 = 0x7d
	tF64 = 0x7c
)

var numbers = []byte{tI32, tI64, tF32, tF64}

// pick returns a number below n. When no choices are left it returns 0, so that the module ends.
func (g *generator) pick(n int) int {
	if len(g.choices) == 0 {
		return 0
	}
	c := g.choices[0]
	g.choices = g.choices[1:]
	return int(c) % n
}

func (g *generator) typ() byte { return numbers[g.pick(len(numbers))] }

func (g *generator) typeList(maximum int) []byte {
	list := make([]byte, g.pick(maximum+1))
	for i := range list {
		list[i] = g.typ()
	}
	return list
}

func (g *generator) op(ops ...byte) { g.d = append(g.d, ops...) }

func (g *generator) u(v int) { g.d = binary.AppendUvarint(g.d, uint64(v)) }

// constant emits one of a few values, including unusual ones.
func (g *generator) constant(t byte) {
	switch t {
	case tI32:
		g.op(0x41)
		g.d = append(g.d, [][]byte{{0}, {1}, {0x7f}, {0x80, 0x80, 0x04}, {0xff, 0xff, 0xff, 0xff, 0x07}, {0xe4, 0}}[g.pick(6)]...)
	case tI64:
		g.op(0x42)
		g.d = append(g.d, [][]byte{{0}, {3}, {0x7f}, {0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x7f}}[g.pick(4)]...)
	case tF32:
		g.op(0x43)
		g.d = binary.LittleEndian.AppendUint32(g.d, []uint32{0, 0x3f800000, 0x80000000, 0x7f7fffff, 0xff800000}[g.pick(5)])
	case tF64:
		g.op(0x44)
		g.d = binary.LittleEndian.AppendUint64(g.d, []uint64{0, 0x3ff8000000000000, 1, 0xffefffffffffffff, 0x7ff0000000000000}[g.pick(5)])
	}
}

// local emits a get, set or tee of a local of the given type. It reports whether there is one.
func (g *generator) local(op, t byte) bool {
	return g.indexed(op, len(g.locals), func(i int) bool { return g.locals[i] == t })
}

func (g *generator) global(op, t byte) bool {
	return g.indexed(op, len(g.globals), func(i int) bool {
		return g.globals[i].typ == t && (op == 0x23 || g.globals[i].mutable)
	})
}

func (g *generator) indexed(op byte, n int, ok func(int) bool) bool {
	if n == 0 {
		return false
	}
	from := g.pick(n)
	for k := range n {
		if i := (from + k) % n; ok(i) {
			g.op(op)
			g.u(i)
			return true
		}
	}
	return false
}

// binaries and unaries are instructions whose result has the type of their operands. The results of comparisons
// and conversions have another type.
var (
	binaries = map[byte][]byte{
		tI32: {0x6a, 0x6b, 0x6c, 0x6d, 0x70, 0x71, 0x72, 0x73, 0x74, 0x75, 0x76, 0x77},
		tI64: {0x7c, 0x7d, 0x7e, 0x7f, 0x82, 0x83, 0x84, 0x85, 0x86, 0x87, 0x88, 0x89},
		tF32: {0x92, 0x93, 0x94, 0x95, 0x96, 0x97},
		tF64: {0xa0, 0xa1, 0xa2, 0xa3, 0xa4, 0xa5},
	}
	comparisons = map[byte][]byte{
		tI32: {0x46, 0x48, 0x49, 0x4e}, tI64: {0x51, 0x53, 0x54, 0x5a},
		tF32: {0x5b, 0x5d, 0x60}, tF64: {0x61, 0x63, 0x66},
	}
	unaries = map[byte][]byte{
		tI32: {0x67, 0x68, 0x69, 0xc0}, tI64: {0x79, 0x7a, 0x7b, 0xc4},
		tF32: {0x8b, 0x8c, 0x8d, 0x91}, tF64: {0x99, 0x9a, 0x9b, 0x9f},
	}
	loads  = map[byte][]byte{tI32: {0x28, 0x2c, 0x2f}, tI64: {0x29, 0x30, 0x35}, tF32: {0x2a}, tF64: {0x2b}}
	stores = map[byte][]byte{tI32: {0x36, 0x3a, 0x3b}, tI64: {0x37, 0x3c, 0x3e}, tF32: {0x38}, tF64: {0x39}}
	// convert maps a target type and a source type to the instruction.
	convert = map[[2]byte]byte{
		{tI32, tI64}: 0xa7, {tI64, tI32}: 0xac, {tF32, tI32}: 0xb2, {tF64, tI64}: 0xb9,
		{tI32, tF32}: 0xbc, {tI64, tF64}: 0xbd, {tF32, tF64}: 0xb6, {tF64, tF32}: 0xbb,
		{tI32, tF64}: 0xaa, {tI64, tF32}: 0xae,
	}
)

// address emits an i32 that is usually inside the memory.
func (g *generator) address(depth int) {
	g.value(tI32, depth)
	if g.pick(8) > 0 {
		g.op(0x41, 0xff, 0xff, 0x01, 0x71) // and 0x7fff
	}
}

// value emits code that leaves one value of the given type.
func (g *generator) value(t byte, depth int) {
	if depth <= 0 || len(g.choices) == 0 {
		if g.pick(3) > 0 && g.local(0x20, t) || g.pick(3) > 0 && g.global(0x23, t) {
			return
		}
		g.constant(t)
		return
	}
	depth--
	switch g.pick(13) {
	case 0:
		g.constant(t)
	case 1, 2:
		if !g.local(0x20, t) {
			g.constant(t)
		}
	case 3:
		if !g.global(0x23, t) {
			g.constant(t)
		}
	case 4, 5:
		g.value(t, depth)
		g.value(t, depth)
		g.op(binaries[t][g.pick(len(binaries[t]))])
	case 6:
		g.value(t, depth)
		g.op(unaries[t][g.pick(len(unaries[t]))])
	case 7:
		from := g.typ()
		if t == tI32 && g.pick(2) == 0 {
			g.value(from, depth)
			g.value(from, depth)
			g.op(comparisons[from][g.pick(len(comparisons[from]))])
			return
		}
		op, ok := convert[[2]byte{t, from}]
		if !ok {
			g.value(t, depth)
			return
		}
		g.value(from, depth)
		g.op(op)
	case 8:
		g.address(depth)
		g.op(loads[t][g.pick(len(loads[t]))], 0)
		g.u(g.pick(100))
	case 9:
		g.callFor(t, depth)
	case 10:
		g.value(tI32, depth)
		g.op(0x04, t) // if
		g.labels = append(g.labels, []byte{t})
		g.statements(2, depth)
		g.value(t, depth)
		g.op(0x05)
		g.value(t, depth)
		g.op(0x0b)
		g.labels = g.labels[:len(g.labels)-1]
	case 11:
		g.value(t, depth)
		g.value(t, depth)
		g.value(tI32, depth)
		g.op(0x1b) // select
	case 12:
		if t == tI32 {
			g.op([][]byte{{0x3f, 0}, {0xfc, 16, 0}, {0x41, 1, 0x40, 0}}[g.pick(3)]...)
			return
		}
		g.value(t, depth)
		if g.local(0x22, t) {
			return
		}
	}
}

// callFor emits a call to a function with the given result, directly or through the table.
func (g *generator) callFor(t byte, depth int) {
	from := g.pick(len(g.funcs))
	for k := range g.funcs {
		f := (from + k) % len(g.funcs)
		if s := g.types[g.funcs[f]]; len(s.results) == 1 && s.results[0] == t {
			g.call(f, depth)
			return
		}
	}
	g.constant(t)
}

func (g *generator) call(f, depth int) {
	for _, p := range g.types[g.funcs[f]].params {
		g.value(p, depth)
	}
	if g.pick(3) == 0 {
		g.value(tI32, depth)
		g.op(0x41, 7, 0x71, 0x11) // and 7, call_indirect
		g.u(g.funcs[f])
		g.u(0)
		return
	}
	g.op(0x10)
	g.u(f)
}

func (g *generator) statements(n, depth int) {
	for range g.pick(n + 1) {
		g.statement(depth)
	}
}

func (g *generator) statement(depth int) {
	if depth <= 0 || len(g.choices) == 0 {
		g.op(0x01)
		return
	}
	depth--
	t := g.typ()
	switch g.pick(15) {
	case 0, 1:
		g.value(t, depth)
		if !g.local(0x21, t) {
			g.op(0x1a)
		}
	case 2:
		g.value(t, depth)
		if !g.global(0x24, t) {
			g.op(0x1a)
		}
	case 3, 4:
		g.address(depth)
		g.value(t, depth)
		g.op(stores[t][g.pick(len(stores[t]))], 0)
		g.u(g.pick(100))
	case 5, 6:
		g.block(0x03, depth) // loop
	case 7:
		g.block(0x02, depth)
	case 8:
		g.value(tI32, depth)
		g.op(0x04, 0x40)
		g.labels = append(g.labels, nil)
		g.statements(2, depth)
		if g.pick(2) == 0 {
			g.op(0x05)
			g.statements(2, depth)
		}
		g.op(0x0b)
		g.labels = g.labels[:len(g.labels)-1]
	case 9:
		g.value(tI32, depth)
		g.branch()
	case 10:
		f := g.pick(len(g.funcs))
		g.call(f, depth)
		for range g.types[g.funcs[f]].results {
			g.op(0x1a)
		}
	case 11:
		g.bulk(depth)
	case 12:
		g.table()
	case 13: // if return end
		g.value(tI32, depth)
		g.op(0x04, 0x40)
		for _, r := range g.result {
			g.value(r, depth)
		}
		g.op(0x0f, 0x0b)
	case 14: // if br_table end, to labels that take nothing
		g.value(tI32, depth)
		g.op(0x04, 0x40)
		g.labels = append(g.labels, nil)
		g.value(tI32, depth)
		a, b, c := g.label(), g.label(), g.label()
		g.op(0x0e, 2, byte(a), byte(b), byte(c), 0x0b)
		g.labels = g.labels[:len(g.labels)-1]
	}
}

// block emits a block, or a loop that ends with a branch to its head.
func (g *generator) block(op byte, depth int) {
	g.op(op, 0x40)
	g.labels = append(g.labels, nil)
	g.statements(4, depth)
	if op == 0x03 {
		g.value(tI32, depth)
		g.op(0x0d, 0)
	}
	g.op(0x0b)
	g.labels = g.labels[:len(g.labels)-1]
}

// label picks a label that takes no values. There is always one: the innermost.
func (g *generator) label() int {
	n := g.pick(len(g.labels))
	if len(g.labels[len(g.labels)-1-n]) > 0 {
		return 0
	}
	return n
}

// branch emits a conditional branch, if a label can take it.
func (g *generator) branch() {
	if len(g.labels) == 0 || len(g.labels[len(g.labels)-1]) > 0 {
		g.op(0x1a)
		return
	}
	g.op(0x0d)
	g.u(g.label())
}

func (g *generator) bulk(depth int) {
	g.address(depth)
	if g.passive && g.pick(4) == 0 {
		g.op(0x41, 1, 0x41, 2, 0xfc, 8, 1, 0) // memory.init
		if g.pick(4) == 0 {
			g.op(0xfc, 9, 1)
		}
		return
	}
	if g.pick(2) == 0 {
		g.value(tI32, depth)
		g.op(0x41, 0xff, 0, 0xfc, 11, 0)
		return
	}
	g.address(depth)
	g.value(tI32, depth)
	g.op(0x41, 0xff, 0x1f, 0x71, 0xfc, 10, 0, 0)
}

func (g *generator) table() {
	f := g.pick(len(g.funcs))
	switch g.pick(4) {
	case 0:
		g.op(0x41, byte(g.pick(9)), 0xd2, byte(f), 0x26, 0)
	case 1:
		g.op(0xd2, byte(f), 0x41, 1, 0xfc, 15, 0, 0x1a) // table.grow
	case 2:
		if g.passive {
			g.op(0x41, 2, 0x41, 0, 0x41, 1, 0xfc, 12, 1, 0, 0xfc, 13, 1)
			return
		}
		g.op(0x01)
	case 3:
		g.op(0x41, 0, 0x41, 1, 0x41, 2, 0xfc, 14, 0, 0)
	}
}

func addSection(d []byte, id byte, body []byte) []byte {
	return append(binary.AppendUvarint(append(d, id), uint64(len(body))), body...)
}

func vector(items [][]byte) []byte {
	return slices.Concat(binary.AppendUvarint(nil, uint64(len(items))), slices.Concat(items...))
}

// generate makes a module of up to 6 functions, all exported.
func generate(choices []byte) []byte {
	g := &generator{choices: choices, types: []signature{{}}}
	g.passive = g.pick(3) == 2
	for range 1 + g.pick(4) {
		g.types = append(g.types, signature{g.typeList(3), g.typeList(1)})
	}
	for range 2 + g.pick(5) {
		g.funcs = append(g.funcs, g.pick(len(g.types)))
	}
	var globals [][]byte
	for range g.pick(7) {
		gl := genGlobal{g.typ(), g.pick(4) > 0}
		g.d = []byte{gl.typ, 0}
		if gl.mutable {
			g.d[1] = 1
		}
		g.constant(gl.typ)
		globals = append(globals, append(g.d, 0x0b))
		g.globals = append(g.globals, gl)
	}
	start := g.pick(3) == 2 && g.funcs[0] == 0
	var types, funcs, exports, table, code [][]byte
	for _, s := range g.types {
		types = append(types, slices.Concat([]byte{0x60, byte(len(s.params))}, s.params, []byte{byte(len(s.results))}, s.results))
	}
	for i, typ := range g.funcs {
		funcs = append(funcs, []byte{byte(typ)})
		exports = append(exports, []byte{1, 'a' + byte(i), 0, byte(i)})
		table = append(table, []byte{byte(i)})
	}
	share := len(g.choices) / len(g.funcs)
	rest := g.choices
	for i, typ := range g.funcs {
		g.choices = rest[i*share : (i+1)*share]
		body := g.body(g.types[typ])
		code = append(code, append(binary.AppendUvarint(nil, uint64(len(body))), body...))
	}
	elems := [][]byte{slices.Concat([]byte{0, 0x41, 0, 0x0b}, vector(table))}
	data := [][]byte{{0, 0x41, 10, 0x0b, 4, 1, 2, 3, 4}, {0, 0x41, 12, 0x0b, 1, 9}}
	if g.passive {
		elems = append(elems, []byte{1, 0, 1, 0})
		data[1] = []byte{1, 5, 5, 6, 7, 8, 9}
	}
	exports = append(exports, append([]byte{6}, "memory\x02\x00"...))

	out := []byte("\x00asm\x01\x00\x00\x00")
	out = addSection(out, 1, vector(types))
	out = addSection(out, 3, vector(funcs))
	out = addSection(out, 4, []byte{1, 0x70, 0, 8})
	out = addSection(out, 5, []byte{1, 1, 1, 3})
	out = addSection(out, 6, vector(globals))
	out = addSection(out, 7, vector(exports))
	if start {
		out = addSection(out, 8, []byte{0})
	}
	out = addSection(out, 9, vector(elems))
	out = addSection(out, 12, []byte{byte(len(data))})
	out = addSection(out, 10, vector(code))
	return addSection(out, 11, vector(data))
}

// body makes the code entry of a function.
func (g *generator) body(s signature) []byte {
	locals := g.typeList(4)
	g.locals, g.result, g.labels = slices.Concat(s.params, locals), s.results, nil
	g.d = binary.AppendUvarint(nil, uint64(len(locals)))
	for _, t := range locals {
		g.op(1, t)
	}
	for n := 1 + g.pick(6); n > 0; n-- {
		g.statement(4)
	}
	for _, r := range s.results {
		g.value(r, 3)
	}
	g.op(0x0b)
	return g.d
}

// randomChoices returns the choices for a seed.
func randomChoices(seed uint64) []byte {
	r := rand.New(rand.NewPCG(seed, 1))
	choices := make([]byte, 40+r.IntN(1200))
	for i := range choices {
		choices[i] = byte(r.Uint32())
	}
	return choices
}

func TestGeneratedKeepResults(t *testing.T) {
	compared, detached := 0, 0
	for seed := range uint64(*generated) {
		core := generate(randomChoices(seed))
		if err := compiles(t.Context(), core); err != nil {
			t.Fatalf("seed %d is not valid: %v", seed, err)
		}
		if len(inspect(t, core).NoDetach) == 0 {
			detached++
		}
		if n := differ(t, core, 20); n > 1 {
			compared += n
		}
		if t.Failed() {
			t.Fatalf("seed %d", seed)
		}
	}
	if compared < *generated || detached < *generated/4 {
		t.Errorf("%d calls compared, %d modules detached", compared, detached)
	}
}

// TestMutated changes a few bytes of generated modules. Such modules are nearly valid, and find more than a
// fuzzer's bytes.
func TestMutated(t *testing.T) {
	valid := 0
	for seed := range uint64(*generated) {
		core := generate(randomChoices(seed))
		r := rand.New(rand.NewPCG(seed, 2))
		for range 20 {
			mutant := slices.Clone(core)
			for range 1 + r.IntN(2) {
				mutant[8+r.IntN(len(mutant)-8)] = byte([]uint32{0, 1, 2, r.Uint32(), r.Uint32()}[r.IntN(5)])
			}
			sameVerdict(t, mutant)
			keepsValid(t, mutant)
			if m, err := rewrite.Read(mutant); err == nil && compiles(t.Context(), mutant) == nil {
				// The table of the original module is not limited, and could grow to any size.
				if valid++; valid%10 == 0 && !m.Facts().Alters {
					differ(t, mutant, 20)
				}
			}
			if t.Failed() {
				t.Fatalf("seed %d: %x", seed, mutant)
			}
		}
	}
	if valid < *generated {
		t.Errorf("only %d mutants were valid", valid)
	}
}

// FuzzGenerated compares the forms of modules that are generated from the fuzzer's choices.
func FuzzGenerated(f *testing.F) {
	for seed := range uint64(10) {
		f.Add(randomChoices(seed))
	}
	f.Fuzz(func(t *testing.T, choices []byte) {
		core := generate(choices)
		if err := compiles(t.Context(), core); err != nil {
			t.Fatalf("not valid: %v", err)
		}
		differ(t, core, 20)
	})
}
