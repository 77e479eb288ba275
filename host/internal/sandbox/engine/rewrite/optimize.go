package rewrite

import (
	"fmt"
	"go/version"
	"slices"
)

// Level says what Optimize may assume about a module.
type Level int

// The levels.
const (
	Unchanged Level = iota // the module is not optimized
	AnyCode                // nothing is assumed
	GoCode                 // the module follows the conventions of Go's compiler and runtime
)

// goVersions are the versions of Go whose own tests pass on optimized code: see make test-go.
var goVersions = []string{"go1.26", "go1.27"}

// LevelOf returns the highest level for a module that still has its custom sections.
func LevelOf(wasm []byte) Level {
	secs, _ := split(wasm) // a damaged module has none, and is refused later
	for _, s := range secs {
		if r := s.reader(); s.id == secCustom && r.name() == "producers" && namesKnownGo(r) {
			return GoCode
		}
	}
	return AnyCode
}

func namesKnownGo(r *reader) bool {
	for fields := r.count(2); fields > 0 && r.err == nil; fields-- {
		field := r.name()
		for values := r.count(2); values > 0 && r.err == nil; values-- {
			name, release := r.name(), r.name()
			if field == "language" && name == "Go" && slices.Contains(goVersions, version.Lang(release)) {
				return true
			}
		}
	}
	return false
}

// maxOptimized is the size of the largest function that is optimized, in bytes. It bounds the optimizer's memory.
const maxOptimized = 1 << 20

// optimizer works on one module. It keeps its buffers from one function to the next.
type optimizer struct {
	m *module
	body
	sharer
	scratch [3][]step
	// endings says how each function of a Go module can end, by its index. It is nil for other modules.
	endings []ending
	hashes  bool // a function calls the stub for HashName
}

// Optimize returns a patch for Apply, which makes a core module faster under wazero. The patch depends only on the
// module's Code, and takes linear time. Functions keep their indices.
//
// The result is metered and validated like any module. So a mistake here, or a module that only claims to be Go's, can
// break that guest, but neither its sandbox nor its limits.
func Optimize(core []byte, level Level) (patch []byte, err error) {
	defer func() {
		if p := recover(); p != nil {
			patch, err = nil, fmt.Errorf("the optimizer crashed: %v", p)
		}
	}()
	m, err := parse(core)
	if err != nil {
		return nil, err
	}
	patch = []byte(Header)
	if level == Unchanged || len(m.funcs) == 0 {
		return patch, nil
	}
	o := &optimizer{m: m}
	if level == GoCode {
		if err := o.findEndings(); err != nil {
			return nil, err
		}
	}
	code := make([]byte, 0, len(m.secs[secCode].body)*5/4)
	var one []byte
	for i := range m.funcs {
		if one, err = o.function(one[:0], i); err != nil {
			return nil, err
		}
		code = append(appendU32(code, uint32(len(one))), one...)
	}
	if o.hashes {
		return m.appendWithHashStub(patch, code), nil
	}
	return appendSection(patch, secCode, len(m.funcs), code), nil
}

// function appends the new body of the defined function i.
func (o *optimizer) function(d []byte, i int) ([]byte, error) {
	f := &o.m.funcs[i]
	if len(f.code.body) > maxOptimized {
		return append(d, f.code.body...), nil
	}
	if err := o.decode(o.m, f); err != nil {
		return nil, err
	}
	if g := o.parseGo(i); g != nil && g.findLoops() {
		return o.encode(d, g.emit()), nil
	}
	o.unwindIfMoved()
	o.scratch[0] = o.share(o.scratch[0][:0], o.code, f.locals+len(o.added))
	o.scratch[1] = tuneBranches(o.scratch[1][:0], o.scratch[0])
	return o.encode(d, o.scratch[1]), nil
}

func appendSection(d []byte, id byte, count int, items []byte) []byte {
	head := appendU32(nil, uint32(count))
	d = appendU32(append(d, id), uint32(len(head)+len(items)))
	return append(append(d, head...), items...)
}

// Apply returns a core module with the sections of a patch in place of its own, and the value for Options.Hashes.
func Apply(core, patch []byte) (patched []byte, hashes bool, err error) {
	own, err := split(core)
	if err != nil {
		return nil, false, err
	}
	others, err := split(patch)
	if err != nil {
		return nil, false, err
	}
	parts := [][]byte{[]byte(Header)}
	for _, s := range own {
		if len(others) > 0 && others[0].id == s.id {
			s, others = others[0], others[1:]
			hashes = hashes || s.id == secFunction // the stub is the only function that is ever added
		}
		parts = append(parts, s.raw)
	}
	return slices.Concat(parts...), hashes, nil
}
