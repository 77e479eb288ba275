package processortest

import (
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

// program is a generated module, which always ends and never traps. Types are the letters of shapes.
type program struct {
	*rand.Rand
	byResult map[byte][]instruction
	// palette has each type as often as this program should use it. Faults show in programs that do much of a few things.
	palette   string
	types     []string // encoded
	routines  []routine
	globals   string
	tableSize int // in rounds through all routines
	data      string
}

// routine is a function of a program. It calls only earlier ones.
type routine struct {
	params, results string
	cost            int // about the most instructions that a call runs
	body            string
}

const (
	allTypes = "iIfFv"
	// Addresses are masked, and then get an offset, so that all accesses stay below used.
	addressMask, maxOffset, used = 0x3ff, 0x200, 0x700
	// hashGlobal collects the digests of values. The program's other globals follow it.
	hashGlobal         = "\x00"
	routinesPerProgram = 8
	rounds             = 3 // calls of each routine from the top
)

func newProgram(seed uint64, all []instruction) *program {
	p := &program{Rand: rand.New(rand.NewPCG(seed, 0)), byResult: map[byte][]instruction{}, palette: "i"}
	for _, typ := range allTypes {
		p.palette += strings.Repeat(string(typ), pick(p, 0, 0, 1, 1, 4, 8))
	}
	for _, in := range all {
		if last := len(in.shape) - 1; strings.Trim(in.shape[:last], p.palette) == "" || p.IntN(8) == 0 {
			p.byResult[in.shape[last]] = append(p.byResult[in.shape[last]], in)
		}
	}
	for len(p.data) < used {
		p.data += p.bits(p.typ())
	}
	p.globals = allTypes[:4] + p.typeList(4)
	if p.IntN(4) > 0 { // a module with a vector in a global gets no image
		p.globals = strings.ReplaceAll(p.globals, "v", "")
	}
	p.tableSize = pick(p, 2, 32) // the engine fills a large table lazily
	for range routinesPerProgram {
		r := routine{params: p.typeList(pick(p, 2, 3, 6, 24)), results: p.typeList(pick(p, 1, 2, 2, 12))}
		if len(p.routines) > 0 && p.IntN(3) == 0 { // an indirect call can choose between routines of one type
			r = pick(p, p.routines...)
		}
		r.body, r.cost = writeRoutine(p, r)
		p.routines = append(p.routines, r)
	}
	return p
}

func pick[T any](p *program, from ...T) T { return from[p.IntN(len(from))] }

func (p *program) typ() byte { return p.palette[p.IntN(len(p.palette))] }

func (p *program) typeList(most int) string {
	list := make([]byte, p.IntN(most+1))
	for n := range list {
		list[n] = p.typ()
	}
	return string(list)
}

func encoded(list string) string {
	return strings.Map(func(typ rune) rune { return rune(types[byte(typ)]) }, list)
}

// typeIndex adds a function type unless the program has it.
func (p *program) typeIndex(params, results string) int {
	typ := "\x60" + sized(encoded(params)) + sized(encoded(results))
	if !slices.Contains(p.types, typ) {
		p.types = append(p.types, typ)
	}
	return slices.Index(p.types, typ)
}

// top returns the function that calls all routines, and returns a digest of their results, the globals and the memory.
func (p *program) top() string {
	w := newWriter(p, routine{})
	for range rounds {
		for n, r := range p.routines {
			for _, typ := range []byte(r.params) {
				w.constant(typ)
			}
			w.put("\x10", unsigned(n))
			for _, typ := range slices.Backward([]byte(r.results)) {
				w.hash(typ)
			}
		}
	}
	for n, typ := range []byte(p.globals) {
		w.put("\x23", unsigned(n+1))
		w.hash(typ)
	}
	at := w.local('i')
	w.put("\x03\x40\x20", at, "\x29\x00\x00") // loop, load
	w.hash('I')
	w.put("\x20", at, i32(8), "\x6a\x22", at, i32(used), "\x49\x0d\x00\x0b") // add, br_if below the end
	w.put("\x23", hashGlobal)
	return w.body()
}

// encode returns the module for any expected digest. Its export digest returns the real one. Its exports handle and run trap if
// the two differ.
func (p *program) encode() func(want uint64) []byte {
	var funcs, code, entries []string
	add := func(params, results, body string) string {
		funcs = append(funcs, unsigned(p.typeIndex(params, results)))
		code = append(code, sized(body))
		return unsigned(len(code) - 1)
	}
	for _, r := range p.routines {
		entries = append(entries, add(r.params, r.results, r.body))
	}
	entries = slices.Repeat(entries, p.tableSize)
	top := add("", "I", p.top())
	check := "\x10" + unsigned(len(code)+2)
	handle, run := add("", "I", "\x00"+check+"\x42\x00\x0b"), add("", "i", "\x00"+check+"\x41\x00\x0b")
	funcs = append(funcs, unsigned(p.typeIndex("", "")))
	var globals []string
	for _, typ := range []byte("I" + p.globals) {
		globals = append(globals, encoded(string(typ))+"\x01"+p.constant(typ)+"\x0b")
	}
	head := rewrite.Header + section(1, p.types...) + section(3, funcs...) + section(4, "\x70\x00"+unsigned(len(entries))) +
		section(5, "\x00\x01") + section(6, globals...) +
		section(7, "\x06memory\x02\x00", "\x06digest\x00"+top, "\x06handle\x00"+handle, "\x03run\x00"+run) +
		section(9, "\x00\x41\x00\x0b"+unsigned(len(entries))+strings.Join(entries, ""))
	return func(want uint64) []byte {
		compare := "\x00\x10" + top + "\x42" + signed(int64(want)) + "\x52\x04\x40\x00\x0b\x0b" // ne, if, unreachable
		return []byte(head + section(10, append(slices.Clip(code), sized(compare))...) + section(11, "\x00\x41\x00\x0b"+sized(p.data)))
	}
}
