package engine

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math"
	"slices"
	"sync"

	"github.com/tetratelabs/wazero"

	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/base/memo"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/budget"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/check"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/codecache"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/compile"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/cpu"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/peek"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/profile"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

// Engine compiles modules and keeps the compiled code. Its methods may be called concurrently.
type Engine struct {
	logger    *slog.Logger
	codes     *compile.Store
	compilers *compile.Processes
	budget    *budget.Budget
	gate      *memoryGate
	bases     bases
	cores     memo.Map[[sha256.Size]byte, [sha256.Size]byte] // the digest of a file's core, by that of the file
	coreSums  memo.Sums
	sampler   profile.Sampler
	profiles  bool // Options.Profile
	scheduler cpu.Scheduler
	afterwork *capability.Afterwork

	mu      sync.Mutex
	closed  bool
	modules map[*Module]struct{}
}

// New makes an engine. If the cache directory cannot be used, New logs that and continues without it.
func New(o Options) (*Engine, error) {
	Slow() // the first runtime writes wazero's version to a variable without a lock, so only one goroutine may make it
	logger := o.Logger
	logger = cmp.Or(logger, slog.Default())
	cache := codecache.Open(o.CacheDir, logger, o.CacheProbe)
	cache.Other = o.OtherCacheDir
	e := &Engine{afterwork: capability.NewAfterwork(),
		sampler:   profile.Sampler{Clock: compile.ProcessorTime},
		profiles:  o.Profile,
		logger:    logger,
		compilers: compile.NewProcesses(o.Compiler, cache, logger),
		budget:    budget.New(o.Memory, logger),
		modules:   map[*Module]struct{}{},
	}
	e.gate = &memoryGate{budget: e.budget, closeIdle: e.closeIdle, freed: make(chan struct{})}
	e.compilers.Runs = e.gate
	host := compile.Host{Modules: hostModules, Build: hostModule}
	if o.Profile {
		host.Listener = &e.sampler
	}
	var err error
	if e.codes, err = compile.NewStore(host, cache, logger); err != nil {
		return nil, err
	}
	e.bases = bases{codes: e.codes, budget: e.budget, byKey: map[baseKey][]*base{}, users: map[*base]int{}}
	delete(e.codes.Metered.Imports, rewrite.InnerImports) // only inner modules may import it
	return e, nil
}

// Close unloads every module, waits for the runs in flight, and releases all resources. If ctx ends first,
// Close returns its error and the runs continue. The caller must then stop them and call Close again.
func (e *Engine) Close(ctx context.Context) error {
	e.mu.Lock()
	e.closed = true
	e.mu.Unlock()
	e.codes.Stop()
	open := e.loaded()
	for _, m := range open {
		m.Close()
	}
	for _, m := range open {
		select {
		case <-m.pool.released:
		case <-ctx.Done():
			return fmt.Errorf("close engine: runs still in flight: %w", ctx.Err())
		}
	}
	e.afterwork.Close(ctx)
	e.bases.close()
	e.compilers.Close()
	return errors.Join(e.scheduler.Close(), e.codes.Close())
}

// Inspect describes a module without compiling it, and without a limit on its memory. If the module cannot be
// loaded, Inspect returns what it found so far and a *RefusedError.
func (e *Engine) Inspect(wasm []byte) (ModuleInfo, error) {
	cfg := Config{Memory: math.MaxUint64}.withDefaults()
	f, err := e.open(context.Background(), wasm, "", compile.Settings{CompileMemory: cfg.CompileMemory, CompileTime: cfg.CompileTime})
	if err != nil {
		return f.describe(), err
	}
	info, err := e.examine(f, cfg)
	if err != nil {
		return info, err
	}
	limit := Config{}.withDefaults().Memory
	if info.MinMemory > limit {
		info.Warning = fmt.Sprintf("the module needs %s of memory to start, and the limit is %s by default: "+
			"raise memory under [handlers.JOB]", sizeText(info.MinMemory), sizeText(limit))
	}
	_, err = e.codes.Read(f.Core)
	switch {
	case err == nil:
		info.Metered = true
	case check.NotUnderstood(err):
		info.Note = err.Error()
	default:
		return info, refused(check.Invalid(err))
	}
	return info, nil
}

// Load reads, checks, rewrites and compiles a module for one handler. Loads of the same bytes share the
// compiled code. If the module cannot be loaded, the error is a *RefusedError; any other error comes from ctx
// or the engine. The caller must close the Module.
func (e *Engine) Load(ctx context.Context, wasm []byte, cfg Config) (*Module, error) {
	level := rewrite.Unchanged
	if !cfg.NoOptimize {
		level = rewrite.LevelOf(wasm)
	}
	return e.load(ctx, wasm, cfg, level)
}

func (e *Engine) load(ctx context.Context, wasm []byte, cfg Config, level rewrite.Level) (*Module, error) {
	cfg = cfg.withDefaults()
	if cfg.Memory > e.budget.Max { // a single run could get the process killed
		cfg.Memory = e.budget.Max &^ (1<<20 - 1)
		e.logger.Warn(e.budget.WhyMax()+", lowering the handler's limit",
			logkey.Job, cfg.Job, "limit", sizeText(cfg.Memory))
	}
	settings := compile.Settings{
		Job: cfg.Job, Function: cfg.Function, CallDepth: cfg.CallDepth, Level: level, Memory: cfg.Memory,
		CompileMemory: cfg.CompileMemory, CompileTime: cfg.CompileTime,
	}
	f, err := e.open(ctx, wasm, cfg.takeDigest(wasm), settings)
	if err != nil {
		return nil, err
	}
	c, info, err := e.acquireCode(ctx, f, cfg, settings)
	if err != nil {
		return nil, err
	}
	carried, err := e.innerLoader().Load(ctx, f.Sections, settings)
	if err != nil {
		e.codes.Release(c)
		return nil, refused(err)
	}
	info.Metered = !c.Machine.ClosesOnDone
	info.Note = c.Note
	if info.Warning != "" {
		e.logger.Warn("plugin may not do what its author intends", logkey.Job, cfg.Job, "warning", info.Warning)
	}
	cfg.Instances = cmp.Or(cfg.Instances, info.Instances)
	m := newModule(e, withLambdaVariables(cfg, f.Sections), newProgram(f.Module, &info, c, carried), info)
	e.mu.Lock()
	closed := e.closed
	if !closed {
		e.modules[m] = struct{}{}
	}
	e.mu.Unlock()
	if closed {
		e.unload(m)
		return nil, compile.ErrClosed
	}
	return m, nil
}

// acquireCode checks a module, and returns its compiled code.
func (e *Engine) acquireCode(ctx context.Context, f file, cfg Config, s compile.Settings) (*compile.Code, ModuleInfo, error) {
	var info ModuleInfo
	examined := false
	accept := func() (err error) {
		examined = true
		info, err = e.examine(f, cfg)
		return err
	}
	c, err := compile.Load(ctx, e.codes, e.compilers, compile.Source{Module: f.Module, Digest: f.coreDigest, Accept: accept}, s)
	if !examined { // the trial in another process has failed
		return nil, info, withLimits(refused(err), f.wasm, cfg)
	}
	return c, info, refused(err)
}

// unload gives up a module's compiled code, and forgets the module.
func (e *Engine) unload(m *Module) {
	e.codes.Release(m.program.code)
	e.innerLoader().Release(m.program.inner)
	e.mu.Lock()
	defer e.mu.Unlock()
	delete(e.modules, m)
}

// loaded returns the modules that are not yet released.
func (e *Engine) loaded() []*Module {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Collect(maps.Keys(e.modules))
}

// closeIdle closes the idle instances of all modules, and frees the bases that no module uses.
func (e *Engine) closeIdle() {
	for _, m := range e.loaded() {
		m.pool.closeAllIdle()
	}
	e.bases.dropUnused()
}

// examine reads a module and makes all checks that need no compilation. After an error, info has what was found so far.
func (e *Engine) examine(f file, cfg Config) (ModuleInfo, error) {
	if err := f.Read(); err != nil {
		return f.describe(), refused(err)
	}
	err := f.Check(check.Settings{Function: cfg.Function, Memory: cfg.Memory, Imports: e.codes.Metered.Imports})
	info := f.describe()
	info.Instances, info.InstancesWhy = expectedInstances(f.Module, cfg)
	return info, refused(err)
}

// refused converts a *check.Refusal to the public *RefusedError. It returns any other error, or nil, unchanged.
func refused(err error) error {
	if r, ok := errors.AsType[*check.Refusal](err); ok {
		return &RefusedError{Reason: r.Reason, Temporary: r.Temporary, Cause: r.Cause}
	}
	return err
}

// ServeCompiler runs in a process that Options.Compiler started. It reads modules from in and loads them, one
// after another, until in ends. The process should then exit, even if a module is still being compiled.
func ServeCompiler(in io.Reader, out io.Writer) error { return compile.Serve(in, out, loadOnce) }

// loadOnce loads a module in a compiler process, in the same way as the host will. It ignores errors, because the host
// meets the same errors and logs them.
func loadOnce(core []byte, dir string, s compile.Settings) {
	e, err := New(Options{CacheDir: dir, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return
	}
	ctx := context.Background()
	cfg := Config{Function: s.Function, CallDepth: s.CallDepth, Memory: s.Memory}
	if m, err := e.innerLoader().Compile(ctx, core, s); err == nil {
		e.codes.Release(m.Code)
	} else if m, err := e.load(ctx, core, cfg, s.Level); err == nil {
		m.Close()
	}
	_ = e.Close(ctx) // an error here could only mean unreleased memory
}

// Slow says why handlers run about 20 times slower on this system, or returns "" if they do not. If wazero
// cannot produce machine code, it interprets modules without saying so.
var Slow = sync.OnceValue(func() string {
	if !peek.Interprets(wazero.NewRuntimeConfig()) {
		return ""
	}
	return "handlers are interpreted, about 20 times slower than machine code: this system forbids executable memory " +
		"(MemoryDenyWriteExecute in a systemd unit does), or the processor has no SSE4.1"
})
