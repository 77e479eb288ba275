package compile

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"math"
	"strings"

	"github.com/tetratelabs/wazero"

	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/check"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

// codeKey identifies compiled code by the module without its custom sections, and the settings that are
// compiled in.
type codeKey struct {
	core  [sha256.Size]byte
	depth int
	level rewrite.Level
}

// Code is a compiled module. All Modules loaded from the same bytes share it.
type Code struct {
	key  codeKey
	refs int // guarded by Store.mu

	ready    chan struct{} // closed when the fields below are set
	err      error
	Compiled wazero.CompiledModule
	Machine  *Machine
	Note     string // why the rewriter did not understand the module, or ""
	Facts
}

// Facts is what reading and metering a module have found.
type Facts struct {
	Reading check.Reading
	Shift   int // the number of imports added before the module's own functions

	// NoImage says why instances cannot be made from the state of another one. If it is empty, the compiled
	// code lacks its data segments and start function: the host writes data into the memory and, if Start is
	// true, calls rewrite.StartName.
	NoImage string
	Data    []rewrite.Segment
	Start   bool
	Globals []string // exports of the mutable globals
	Alters  bool     // the module can change tables or drop segments, and exports whether it did
}

// Identity differs between the results of compiling different cores, or one core in different ways. It covers the
// rewriter, because what an earlier one's code has computed may be wrong.
func (c *Code) Identity() string { return fmt.Sprint(c.key, c.Globals, c.key.level.Revision()) }

func (c *Code) isUsable() bool {
	select {
	case <-c.ready:
		return c.err == nil
	default:
		return false
	}
}

// build compiles a core module into c. If the rewriter understands the module, it gets counters for its
// deadline; otherwise it runs under wazero's own, slower check. kept is nil unless the cache has the metered module.
func (s *Store) build(c *Code, m *check.Module, kept *metered) {
	s.compiling.Lock()
	defer s.compiling.Unlock()
	if s.isClosed() {
		c.err = ErrClosed
		return
	}
	if kept != nil && s.buildKept(c, kept) == nil { // after an error, the original says what is wrong
		return
	}
	c.Reading = m.Reading
	var failed error
	if c.key.level != rewrite.Unchanged {
		if failed = s.buildOptimized(c, m.Core); failed == nil {
			return
		}
	}
	module, err := s.Read(m.Core)
	switch {
	case check.NotUnderstood(err):
		c.Note = err.Error()
		s.buildUnmetered(c, m.Core)
		return
	case err != nil:
		c.err = check.Invalid(err)
		return
	}
	wasm, err := s.buildMetered(c, module, false)
	switch {
	case err != nil:
		c.err = err
	case failed != nil: // not kept, so that each start says it
		s.logger.Warn("could not optimize a module, running it as it is", logkey.Error, failed)
	default:
		s.keep(c, m.Core, wasm)
	}
}

func (s *Store) buildKept(c *Code, kept *metered) (err error) {
	if c.Compiled, err = s.compile(s.Metered, kept.wasm); err != nil {
		return err
	}
	c.Machine = s.Metered
	c.Facts = kept.Facts
	return nil
}

// buildOptimized also fails for a module that is invalid. The original then tells the author why.
func (s *Store) buildOptimized(c *Code, core []byte) error {
	patch, err := s.Cache.Patch(core, c.key.level)
	if err != nil {
		return err
	}
	optimized, hashes, err := rewrite.Apply(core, patch)
	if err != nil {
		return err
	}
	module, err := s.Read(optimized)
	if err != nil {
		return err
	}
	wasm, err := s.buildMetered(c, module, hashes)
	if err != nil {
		return err
	}
	s.keep(c, core, wasm)
	return nil
}

// buildMetered returns the bytes that it has compiled.
func (s *Store) buildMetered(c *Code, module *rewrite.Module, hashes bool) ([]byte, error) {
	wasm, err := s.meter(c, module, hashes)
	if err != nil {
		return nil, check.Invalid(err)
	}
	if c.Compiled, err = s.compile(s.Metered, wasm); err != nil {
		return nil, err
	}
	c.Machine = s.Metered
	c.Shift = len(c.Compiled.ImportedFunctions()) - c.Reading.Outline.ImportedFunctions
	return wasm, nil
}

func (s *Store) buildUnmetered(c *Code, core []byte) {
	c.NoImage = "its code has instructions that this version does not know"
	bounded, err := rewrite.BoundTables(core)
	if err != nil {
		c.err = check.Invalid(err)
		return
	}
	if c.Machine, c.err = s.fallback(); c.err == nil {
		c.Compiled, c.err = s.compile(c.Machine, bounded)
	}
}

// lazyTable is the number of entries from which a table is filled lazily. wazero allocates twice for each entry of each
// instance, and the table of a Go module lists all of its functions.
const lazyTable = 200

// meter adds the counters that end a run at its deadline. If an instance's state can be kept, it also takes out
// the data segments and the start function, and records in c what the host has to do instead.
func (s *Store) meter(c *Code, module *rewrite.Module, hashes bool) ([]byte, error) {
	o := rewrite.Options{Every: s.Every, MaxDepth: int32(min(c.key.depth, math.MaxInt32)), LazyTable: lazyTable}
	o.Hashes = hashes
	c.Globals, c.Data = nil, nil // of an attempt with optimized code
	facts := module.Facts()
	if len(facts.NoDetach) > 0 {
		c.NoImage = facts.NoDetach[0]
		return module.Meter(o)
	}
	o.ExportGlobals = true
	o.Detach = true
	c.Start = facts.Start
	c.Alters = facts.Alters
	for _, g := range facts.Globals {
		c.Globals = append(c.Globals, g.Export)
	}
	if o.MaxDepth > 0 {
		c.Globals = append(c.Globals, rewrite.CallsName) // when a command exits, its calls are unwound
	}
	for _, d := range facts.Data { // copied, because the module's bytes are not kept
		c.Data = append(c.Data, rewrite.Segment{Offset: d.Offset, Init: bytes.Clone(d.Init)})
	}
	return module.Meter(o)
}

// compile compiles one module, unless the cache has its code.
func (s *Store) compile(m *Machine, wasm []byte) (wazero.CompiledModule, error) {
	compiled, err := s.Cache.Compile(m.Runtime, wasm)
	if err != nil {
		return nil, check.Refuse("not a valid module: %s", firstLine(err.Error()))
	}
	return compiled, nil
}

func firstLine(s string) string {
	line, _, _ := strings.Cut(s, "\n")
	return line
}
