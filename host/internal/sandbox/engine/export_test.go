package engine

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"hash/crc32"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"

	"github.com/guesthand/guesthand/host/internal/base/sysmem"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/check"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/compile"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

// ErrClosed is the error of Load after Close.
var ErrClosed = compile.ErrClosed

// NotUnderstood makes e treat every module as one that the rewriter does not understand.
func NotUnderstood(e *Engine) {
	e.codes.Read = func([]byte) (*rewrite.Module, error) { return nil, rewrite.ErrUnknown }
	e.codes.Revision = "not understood"
}

// CompileUnread makes e compile the modules that it does not understand, because large guests take too long in the interpreter.
func CompileUnread(e *Engine) { e.codes.Unread = wazero.NewRuntimeConfig() }

// Running returns the number of m's runs in flight.
func Running(m *Module) int {
	m.pool.mu.Lock()
	defer m.pool.mu.Unlock()
	return m.pool.users
}

// WithoutCode calls run while m lacks its code, so that making an instance panics. It returns the memory that e has
// reserved for instances afterwards.
func WithoutCode(e *Engine, m *Module, run func()) (reserved uint64) {
	code := m.program.code
	m.program.code = nil
	run()
	m.program.code = code
	return e.budget.Reserved()
}

// MemoryAfter runs a message, and returns a checksum of the guest's memory at the end.
func MemoryAfter(m *Module, in Input) (sum uint32) {
	m.Run(&Call{Input: in, seeMemory: func(memory api.Memory) {
		all, _ := memory.Read(0, memory.Size())
		sum = crc32.ChecksumIEEE(all)
	}})
	return sum
}

// SkipWatchedRuns makes the module's next run like one whose stacks are no longer sampled.
func SkipWatchedRuns(m *Module) { m.firstUse.begun.Store(watchedRuns) }

// CacheEntries returns the files of the engine's code cache.
func CacheEntries(e *Engine) []string {
	var paths []string
	for _, entry := range e.codes.Cache.Entries() {
		paths = append(paths, entry.Path)
	}
	return paths
}

// Kept returns the memory of every idle instance, including the blocks of its Extism kernel.
func Kept(m *Module) [][]byte {
	m.pool.mu.Lock()
	defer m.pool.mu.Unlock()
	var kept [][]byte
	for _, inst := range m.pool.idle {
		if inst.overlay != nil {
			kept = append(kept, inst.overlay.Bytes())
		}
		if inst.kernel != nil {
			kept = append(kept, inst.kernel.Bytes())
		}
	}
	return kept
}

// CloseIdle closes the idle instances of e, so that the next run needs a new one.
func CloseIdle(e *Engine) { e.closeIdle() }

// Imports returns the functions that a guest may import, by module and name.
func Imports(e *Engine) map[string]map[string]api.FunctionDefinition { return e.codes.Metered.Imports }

// Timeout returns the timeout of m's runs.
func Timeout(m *Module) time.Duration { return m.cfg.Timeout }

// Compiling makes e wait as if it compiled a module, until done is called.
func Compiling(e *Engine) (done func()) {
	began, goOn := make(chan struct{}), make(chan struct{})
	e.codes.Read = func([]byte) (*rewrite.Module, error) {
		close(began)
		<-goOn
		return nil, errors.New("not a module")
	}
	var compiling sync.WaitGroup
	compiling.Go(func() { _, _ = loadCode(context.Background(), e, &check.Module{}, compile.Settings{}) }) // returns that error
	<-began
	return func() {
		close(goOn)
		compiling.Wait()
	}
}

// loadCode compiles a module that has been read, without the checks for handlers.
func loadCode(ctx context.Context, e *Engine, m *check.Module, s compile.Settings) (*compile.Code, error) {
	source := compile.Source{Module: m, Digest: sha256.Sum256(m.Core), Accept: func() error { return nil }}
	return compile.Load(ctx, e.codes, e.compilers, source, s)
}

// CountReads counts how often e reads the code of a module, in order to meter it.
func CountReads(e *Engine, reads *atomic.Int32) {
	e.codes.Read = func(core []byte) (*rewrite.Module, error) {
		reads.Add(1)
		return rewrite.Read(core)
	}
}

// Written returns how many bytes of memory the last run of an idle instance changed, or 0 if that is unknown.
func Written(m *Module) uint64 {
	m.pool.mu.Lock()
	defer m.pool.mu.Unlock()
	if len(m.pool.idle) == 0 || m.pool.idle[0].overlay == nil {
		return 0
	}
	return m.pool.idle[0].overlay.Written()
}

// Need returns how many bytes the next run of m reserves.
func Need(m *Module) uint64 { return m.memory.estimate.Load() }

// Waiting returns the number of runs that wait for memory.
func Waiting(e *Engine) int { return int(e.gate.waiting.Load()) }

// SetFree makes e believe that the machine has only so many bytes for it.
func SetFree(e *Engine, size uint64) { e.budget.Max = size }

// Occupy reserves memory as another run would.
func Occupy(e *Engine, size uint64) { e.budget.Change(0, size) }

// Used returns how much memory a budget counts for this process, without its garbage.
func Used() uint64 {
	debug.FreeOSMemory()
	return max(sysmem.Runtime(), sysmem.Resident())
}

// Learn makes m believe that a run needed so many bytes.
func Learn(m *Module, cost uint64) { m.memory.recordUsage(cost) }

// Reserved returns the memory that e has reserved for instances.
func Reserved(e *Engine) uint64 { return e.budget.Reserved() }

// AwaitRelease waits until a closed module has stopped all its instances.
func AwaitRelease(m *Module) { <-m.pool.released }

// Idle returns the number of m's idle instances.
func Idle(m *Module) int {
	m.pool.mu.Lock()
	defer m.pool.mu.Unlock()
	return len(m.pool.idle)
}

// Base returns a value that is equal for modules with the same base, or nil if m has none.
func Base(m *Module) any {
	if b := m.base.Load(); b != nil {
		return b
	}
	return nil
}

// BaseMemory returns a copy of the memory of m's base.
func BaseMemory(m *Module) ([]byte, error) {
	space, err := m.base.Load().snapshot.image.NewSpace()
	if err != nil {
		return nil, err
	}
	defer space.Free()
	return bytes.Clone(space.Bytes()), nil
}

// Bases returns the number of e's bases.
func Bases(e *Engine) (n int) {
	e.bases.mu.Lock()
	defer e.bases.mu.Unlock()
	for _, all := range e.bases.byKey {
		n += len(all)
	}
	return n
}

// SetFreeForCompilers makes e believe that the machine has only so many bytes for compiling.
func SetFreeForCompilers(e *Engine, size uint64) { e.compilers.Free = func() uint64 { return size } }

// MeterOnly does what the meter adds to a run of the module, without the run.
func MeterOnly(m *Module, c *Call) {
	began := clock.now() // a run reads the clock anyway, so the meter's cost is a little lower
	p := &c.run.ownProcessor
	m.engine.scheduler.NoteRun(m.cfg.Job, began)
	p.begin(m, began)
	p.end(true)
}
