package engine

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"

	"github.com/guesthand/guesthand/host/engine/internal/budget"
	"github.com/guesthand/guesthand/host/engine/internal/peek"
	"github.com/guesthand/guesthand/host/engine/rewrite"
	"github.com/guesthand/guesthand/host/logkey"
)

// errClosed is returned by Load after Close.
var errClosed = errors.New("engine is closed")

// Engine compiles modules and keeps the compiled code. Its methods may be called concurrently.
type Engine struct {
	logger    *slog.Logger
	cache     *codeCache
	compilers *compilers
	budget    *budget.Budget
	waiting   atomic.Int64  // runs that wait for memory
	freed     chan struct{} // wakes one of them
	overdue   atomic.Int64  // runs that were first in line for overdueAfter; all others give way to them

	// read is rewrite.Read. every is Options.Every for metered modules; 0 is the default. Tests change both.
	read  func(core []byte) (*rewrite.Module, error)
	every int32

	// compiling is held while wazero compiles or drops code, because wazero cannot do both at once: it counts
	// the users of shared code.
	compiling sync.Mutex

	mu       sync.Mutex
	closed   bool
	released bool     // the runtimes are closed too
	metered  *machine // runs modules with injected counters
	checked  *machine // runs modules that the rewriter did not understand; nil until it is needed
	codes    map[codeKey]*code
	modules  map[*Module]struct{}
}

// New makes an engine. If the cache directory cannot be used, New logs that and continues without it.
func New(o Options) (*Engine, error) {
	logger := o.Logger
	if logger == nil {
		logger = slog.Default()
	}
	cache, err := openCodeCache(o.CacheDir, logger)
	if err != nil {
		logger.Warn("could not open the code cache, modules are compiled again after each start",
			"dir", o.CacheDir, logkey.Error, err)
		cache = &codeCache{logger: logger, wazero: wazero.NewCompilationCache()}
	}
	e := &Engine{
		logger:  logger,
		cache:   cache,
		read:    rewrite.Read,
		codes:   map[codeKey]*code{},
		modules: map[*Module]struct{}{},

		compilers: &compilers{start: o.Compiler, cache: cache, logger: logger},
		budget:    budget.New(o.Memory, logger),
		freed:     make(chan struct{}),
	}
	if e.metered, err = newMachine(cache.wazero, false); err != nil {
		return nil, errors.Join(fmt.Errorf("start wazero: %w", err), cache.close())
	}
	return e, nil
}

// Close unloads every module, waits for the runs in flight, and releases all resources. If ctx ends first,
// Close returns its error and the runs continue. The caller must then stop them and call Close again.
func (e *Engine) Close(ctx context.Context) error {
	e.mu.Lock()
	e.closed = true
	e.mu.Unlock()
	open := e.loaded()
	for _, m := range open {
		m.Close()
	}
	for _, m := range open {
		select {
		case <-m.gone:
		case <-ctx.Done():
			return fmt.Errorf("close engine: runs still in flight: %w", ctx.Err())
		}
	}
	e.compiling.Lock() // a Load that began earlier may still be compiling
	defer e.compiling.Unlock()
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.released {
		return nil
	}
	e.released = true
	e.compilers.close()
	return errors.Join(e.metered.close(), e.checked.close(), e.cache.close())
}

// machine is a wazero runtime with the host modules that guests import.
type machine struct {
	runtime wazero.Runtime
	// closesOnDone is true if wazero itself ends a run when its context is done.
	closesOnDone bool
	// imports holds the functions that a guest may import, by module and name.
	imports map[string]map[string]api.FunctionDefinition
}

func newMachine(cache wazero.CompilationCache, closesOnDone bool) (*machine, error) {
	ctx := context.Background()
	config := wazero.NewRuntimeConfig().
		WithCompilationCache(cache).
		WithCloseOnContextDone(closesOnDone).
		WithDebugInfoEnabled(false)
	m := &machine{
		runtime:      wazero.NewRuntimeWithConfig(ctx, config),
		closesOnDone: closesOnDone,
		imports:      map[string]map[string]api.FunctionDefinition{},
	}
	for _, name := range hostModules {
		compiled, err := hostModule(m.runtime, name).Compile(ctx)
		if err != nil {
			return nil, errors.Join(fmt.Errorf("host module %s: %w", name, err), m.close())
		}
		m.imports[name] = compiled.ExportedFunctions()
		if _, err := m.runtime.InstantiateModule(ctx, compiled, wazero.NewModuleConfig().WithName(name)); err != nil {
			return nil, errors.Join(fmt.Errorf("host module %s: %w", name, err), m.close())
		}
	}
	return m, nil
}

func (m *machine) close() error {
	if m == nil {
		return nil
	}
	return m.runtime.Close(context.Background())
}

// codeKey identifies compiled code by the module without its custom sections, and the call depth that is
// compiled in.
type codeKey struct {
	core  [sha256.Size]byte
	depth int
}

// code is a compiled module. All Modules loaded from the same bytes share it.
type code struct {
	key  codeKey
	refs int // guarded by Engine.mu

	ready    chan struct{} // closed when the fields below are set
	err      error
	compiled wazero.CompiledModule
	machine  *machine
	note     string
	shift    int // the number of imports added before the module's own functions

	// noImage says why instances cannot be made from the state of another one. If it is empty, the compiled
	// code lacks its data segments and start function: the host writes data into the memory and, if start is
	// true, calls rewrite.StartName.
	noImage string
	data    []rewrite.Segment
	start   bool
	globals []string // exports of the mutable globals
	alters  bool     // the module can change tables or drop segments, and exports whether it did
}

// acquire returns the compiled code of a core module. It compiles the module unless another Load already has,
// or is doing so.
func (e *Engine) acquire(ctx context.Context, core []byte, imported, depth int) (*code, error) {
	key := codeKey{core: sha256.Sum256(core), depth: depth}
	e.mu.Lock()
	if e.closed {
		e.mu.Unlock()
		return nil, errClosed
	}
	c := e.codes[key]
	if c != nil {
		c.refs++
		e.mu.Unlock()
	} else {
		c = &code{key: key, refs: 1, ready: make(chan struct{})}
		e.codes[key] = c
		e.mu.Unlock()
		e.build(c, core, imported)
		close(c.ready)
		ctx = context.WithoutCancel(ctx) // the code is ready
	}
	select {
	case <-c.ready:
	case <-ctx.Done():
		go func() { <-c.ready; e.release(c) }()
		return nil, ctx.Err()
	}
	if c.err != nil {
		e.release(c)
		return nil, c.err
	}
	return c, nil
}

// release gives up one use of compiled code. The last one drops the code.
func (e *Engine) release(c *code) {
	e.mu.Lock()
	c.refs--
	last := c.refs == 0
	if last {
		delete(e.codes, c.key)
	}
	e.mu.Unlock()
	if last && c.compiled != nil {
		e.compiling.Lock()
		defer e.compiling.Unlock()
		if err := c.compiled.Close(context.Background()); err != nil {
			e.logger.Warn("could not release compiled code", logkey.Error, err)
		}
	}
}

// build compiles a core module into c. If the rewriter understands the module, it gets counters for its
// deadline; otherwise it runs under wazero's own, slower check.
func (e *Engine) build(c *code, core []byte, imported int) {
	e.compiling.Lock()
	defer e.compiling.Unlock()
	if e.isClosed() {
		c.err = errClosed
		return
	}
	module, err := e.read(core)
	switch {
	case notUnderstood(err):
		c.note = err.Error()
		e.buildUnmetered(c, core)
		return
	case err != nil:
		c.err = invalid(err)
		return
	}
	metered, err := e.meter(c, module)
	if err != nil {
		c.err = invalid(err)
		return
	}
	c.machine = e.metered
	if c.compiled, c.err = e.compile(e.metered, metered); c.err == nil {
		c.shift = len(c.compiled.ImportedFunctions()) - imported
	}
}

func (e *Engine) buildUnmetered(c *code, core []byte) {
	c.noImage = "its code has instructions that this version does not know"
	bounded, err := rewrite.BoundTables(core)
	if err != nil {
		c.err = invalid(err)
		return
	}
	if c.machine, c.err = e.fallback(); c.err == nil {
		c.compiled, c.err = e.compile(c.machine, bounded)
	}
}

// lazyTable is the number of entries from which a table is filled lazily. wazero allocates twice for each entry of each
// instance, and the table of a Go module lists all of its functions.
const lazyTable = 200

// meter adds the counters that end a run at its deadline. If an instance's state can be kept, it also takes out
// the data segments and the start function, and records in c what the host has to do instead.
func (e *Engine) meter(c *code, module *rewrite.Module) ([]byte, error) {
	o := rewrite.Options{Every: e.every, MaxDepth: int32(min(c.key.depth, math.MaxInt32)), LazyTable: lazyTable}
	facts := module.Facts()
	if len(facts.NoDetach) > 0 {
		c.noImage = facts.NoDetach[0]
		return module.Meter(o)
	}
	o.ExportGlobals = true
	o.Detach = true
	c.start = facts.Start
	c.alters = facts.Alters
	for _, g := range facts.Globals {
		c.globals = append(c.globals, g.Export)
	}
	if o.MaxDepth > 0 {
		c.globals = append(c.globals, rewrite.CallsName) // when a command exits, its calls are unwound
	}
	for _, s := range facts.Data { // copied, because the module's bytes are not kept
		c.data = append(c.data, rewrite.Segment{Offset: s.Offset, Init: bytes.Clone(s.Init)})
	}
	return module.Meter(o)
}

// notUnderstood reports whether a module may still run under wazero's own check: it has instructions that the
// rewriter does not know. If the rewriter knows them by name, wazero lacks them too.
func notUnderstood(err error) bool {
	var feature *rewrite.FeatureError
	return errors.Is(err, rewrite.ErrUnknown) && !errors.As(err, &feature)
}

func (e *Engine) isClosed() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.closed
}

// fallback returns the runtime for modules that are not metered. It is made when it is first needed.
func (e *Engine) fallback() (*machine, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.checked == nil {
		m, err := newMachine(e.cache.wazero, true)
		if err != nil {
			return nil, fmt.Errorf("start wazero: %w", err)
		}
		e.checked = m
	}
	return e.checked, nil
}

// compile compiles one module. If that fails because the code cache is damaged, it repairs the cache and
// compiles again.
func (e *Engine) compile(m *machine, wasm []byte) (wazero.CompiledModule, error) {
	compiled, err := compileOnce(m.runtime, wasm)
	if err != nil && e.cache.repair(wasm, err) {
		compiled, err = compileOnce(m.runtime, wasm)
	}
	if err != nil {
		return nil, &RefusedError{Reason: "not a valid module: " + firstLine(err.Error())}
	}
	e.cache.grown()
	return compiled, nil
}

// compileOnce turns a panic of the compiler into an error, because the module may be hostile. The compiler uses
// one goroutine only: a panic in another one could not be recovered here.
func compileOnce(r wazero.Runtime, wasm []byte) (compiled wazero.CompiledModule, err error) {
	defer func() {
		if p := recover(); p != nil {
			compiled, err = nil, fmt.Errorf("the compiler crashed: %v", p)
		}
	}()
	return r.CompileModule(context.Background(), wasm)
}

// Inspect describes a module without compiling it, and without a limit on its memory. If the module cannot be
// loaded, Inspect returns what it found so far and a *RefusedError.
func (e *Engine) Inspect(wasm []byte) (ModuleInfo, error) {
	cfg := Config{Memory: math.MaxUint64}.withDefaults()
	l, err := e.examine(wasm, cfg)
	if err != nil {
		return l.info, err
	}
	if limit := (Config{}).withDefaults().Memory; l.info.MinMemory > limit {
		l.info.Warning = fmt.Sprintf("the module needs %s of memory to start, and the limit is %s by default: "+
			"raise memory under [handlers.JOB]", sizeText(l.info.MinMemory), sizeText(limit))
	}
	_, err = e.read(l.core)
	switch {
	case err == nil:
		l.info.Metered = true
	case notUnderstood(err):
		l.info.Note = err.Error()
	default:
		return l.info, invalid(err)
	}
	return l.info, nil
}

// Load reads, checks, rewrites and compiles a module for one handler. Loads of the same bytes share the
// compiled code. If the module cannot be loaded, the error is a *RefusedError; any other error comes from ctx
// or the engine. The caller must close the Module.
func (e *Engine) Load(ctx context.Context, wasm []byte, cfg Config) (*Module, error) {
	cfg = cfg.withDefaults()
	if cfg.Memory > e.budget.Most { // a single run could get the process killed
		cfg.Memory = e.budget.Most &^ (1<<20 - 1)
		e.logger.Warn("the machine has less free memory than the handler may use, lowering the handler's limit",
			logkey.Job, cfg.Job, "limit", sizeText(cfg.Memory))
	}
	if err := e.compilers.try(ctx, wasm, cfg); err != nil {
		return nil, err
	}
	l, err := e.examine(wasm, cfg)
	if err != nil {
		return nil, err
	}
	c, err := e.acquire(ctx, l.core, l.outline.ImportedFunctions, cfg.CallDepth)
	if err != nil {
		return nil, err
	}
	l.info.Metered = !c.machine.closesOnDone
	l.info.Note = c.note
	if l.info.Warning != "" {
		e.logger.Warn("plugin may not do what its author intends", logkey.Job, cfg.Job, "warning", l.info.Warning)
	}
	cfg.Instances = cmp.Or(cfg.Instances, l.info.Instances)
	m := newModule(e, cfg, l, c)
	e.mu.Lock()
	closed := e.closed
	if !closed {
		e.modules[m] = struct{}{}
	}
	e.mu.Unlock()
	if closed {
		e.release(c)
		return nil, errClosed
	}
	return m, nil
}

// loadable is a module that was read and checked, but not compiled yet.
type loadable struct {
	info     ModuleInfo
	outline  rewrite.Outline
	core     []byte // without custom sections
	sections map[string][]byte
}

// examine reads a module and makes all checks that need no compilation.
func (e *Engine) examine(wasm []byte, cfg Config) (loadable, error) {
	digest := sha256.Sum256(wasm)
	l := loadable{info: ModuleInfo{Digest: hex.EncodeToString(digest[:]), Size: len(wasm)}}
	if err := checkHeader(wasm); err != nil {
		return l, err
	}
	core, sections, err := rewrite.Strip(wasm)
	if err != nil {
		return l, refuse("the file is incomplete or damaged: %v", err)
	}
	l.core, l.sections = core, sections
	l.info.Sections = make(map[string]int, len(sections))
	for name, data := range sections {
		l.info.Sections[name] = len(data)
	}
	l.outline, err = rewrite.ReadOutline(core)
	l.describe()
	if foreign := checkHost(l.outline.Imports); foreign != nil {
		return l, foreign
	}
	if err != nil {
		return l, invalid(err)
	}
	err = e.check(&l, cfg)
	l.info.Instances, l.info.InstancesWhy = expectedInstances(&l.info, cfg)
	if l.isOldScript() {
		l.treatAsOldScript(cfg)
	}
	return l, err
}

// describe copies the outline into info. After a read error the outline is incomplete.
func (l *loadable) describe() {
	l.info.Dialect = dialectOf(&l.outline)
	for _, im := range l.outline.Imports {
		l.info.Imports = append(l.info.Imports, im.Module+"."+im.Name)
	}
	for _, ex := range l.outline.Exports {
		l.info.Exports = append(l.info.Exports, ex.Name)
	}
	if mem := l.outline.Memory; mem != nil {
		l.info.MinMemory = mem.Min
		l.info.MaxMemory = mem.Max
	}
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
