package engine

import (
	"crypto/rand"

	"github.com/tetratelabs/wazero"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/check"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/compile"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/crash"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/inner"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

// program is a module's compiled code, with the facts that were read from its file. It never changes after the load.
type program struct {
	code     *compile.Code
	inner    []inner.Module // the WebAssembly modules that a script carries
	sections sections
	outline  rewrite.Outline
	digest   string
	dialect  Dialect

	entry        string   // the export that takes the messages
	initializers []string // the exports that start an instance
	// reportsUnfinished is true if the guest has an export that reports whether a message has left something running.
	reportsUnfinished bool
	sharesStart       bool // the start can begin with a base; see base.go

	wazeroConfig wazero.ModuleConfig
}

func newProgram(l *check.Module, info *ModuleInfo, code *compile.Code, carried []inner.Module) *program {
	return &program{
		code:              code,
		inner:             carried,
		sections:          keepSections(l.Sections),
		outline:           l.Outline,
		digest:            info.Digest,
		dialect:           info.Dialect,
		entry:             info.Entry,
		initializers:      l.Initializers(),
		reportsUnfinished: l.ReportsUnfinished(),
		sharesStart:       l.SharesStart() && code.NoImage == "",
		// The host's own WASI functions provide streams, clocks and random numbers. So wazero never uses this random
		// source. Setting it only stops wazero from seeding a source for each instance.
		wazeroConfig: wazero.NewModuleConfig().WithName("").WithStartFunctions().WithRandSource(rand.Reader),
	}
}

// runsOnce reports whether the entry is _start. The exit code is then the outcome, and the memory cannot serve
// a second message.
func (p *program) runsOnce() bool { return p.entry == check.StartExport }

// describeTrap describes a trap in the module's code. err is wazero's error.
func (p *program) describeTrap(err error) crash.Trap { return p.functions().Describe(err) }

func (p *program) functions() crash.Functions {
	return crash.Functions{Outline: &p.outline, Names: p.sections.names(), Shift: p.code.Shift}
}

// maxMemory returns the size to which an instance's memory may grow under the handler's limit, in bytes.
func (p *program) maxMemory(limit uint64) uint64 {
	if own := p.outline.Memory.Max; own > 0 {
		return min(limit, own)
	}
	return limit
}
