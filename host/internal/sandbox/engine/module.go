package engine

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/base/secrets"
	"github.com/guesthand/guesthand/host/internal/base/startfail"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/crash"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/guestlog"
	"github.com/guesthand/guesthand/host/internal/sandbox/folders"
	"github.com/guesthand/guesthand/host/internal/sandbox/instance/kind"
	"github.com/guesthand/guesthand/host/internal/store/health"
)

// Module is a loaded handler: it is checked and compiled once, and runs any number of messages. Its methods may
// be called concurrently. Each run in flight has its own instance.
type Module struct {
	// These fields never change.
	engine  *Engine
	cfg     Config
	program *program
	kind    *kind.Kind
	grants  map[string]any    // by the key of each capability
	folders *folders.Grant    // nil if the handler has no folders
	scrub   *secrets.Scrubber // removes secrets from every text that leaves a run
	logs    *guestlog.Meter
	turnsAs string // the name under which its work takes turns at the processors

	// Each of these parts has one job, a file of its own, and its own synchronization.
	pool   pool     // counts the runs in flight, and keeps idle instances
	line   line     // lets runs wait for a busy worker instance
	supply supplier // gets an instance for a run that has found no idle instance
	memory reserver // reserves the host's memory for instances
	images images   // has the memory images that instances are made from
	report reporter // tells the operator about the module

	firstUse firstUse

	base atomic.Pointer[base] // nil before Start, and if the module's start is not shared

	declared   declarations
	starting   sync.Mutex   // held by Start
	startCPU   atomic.Int64 // see StartCPU
	startState sync.Map     // by the name of a capability; see capability.Run.Started
}

var errUnloaded = errors.New("the handler was unloaded")

func newModule(e *Engine, cfg Config, p *program, info ModuleInfo) *Module {
	m := &Module{
		engine:  e,
		cfg:     cfg,
		program: p,
		kind:    effectiveKind(cfg.Instances, info.Instances),
		grants:  grantsOf(&cfg),
		folders: folders.GrantOf(cfg.Grants[folders.Key]),
		scrub:   secrets.NewScrubber(cfg.Secrets, cfg.Hidden),
		logs:    guestlog.NewMeter(cfg.Log),
		turnsAs: cfg.Job,
	}
	if customer := cfg.Customer; customer != "" { // more handlers must not give a customer a larger share
		m.turnsAs = "customer " + customer
	}
	m.pool = pool{gate: e.gate, images: &m.images, release: m.release, released: make(chan struct{})}
	m.line = line{idle: m.pool.countIdle, saturated: processorsSaturated, maxPatience: cfg.Timeout / 8}
	m.supply = supplier{m: m, starts: make(chan struct{}, maxStarts())}
	m.memory = reserver{gate: e.gate, pool: &m.pool, kind: m.kind, span: cfg.Memory, firstInLine: make(chan struct{}, 1)}
	m.images.m = m
	m.firstUse.m = m
	m.report = newReporter(e.logger, cfg.Job, info)
	return m
}

// Info describes the module. Its Instances are certain only after Start.
func (m *Module) Info() ModuleInfo { return m.report.currentInfo() }

// Scrubber finds the handler's secrets in texts. It may be called after Close.
func (m *Module) Scrubber() *secrets.Scrubber { return m.scrub }

// Config returns the configuration in effect, with its defaults.
func (m *Module) Config() Config { return m.cfg }

// Reseeds reports whether a new durable run has RunStart.Reseeded. That is also so if the image has nothing to reseed,
// because a later version of the module may continue the run.
func (m *Module) Reseeds() bool { return m.images.current() != nil }

// SlowStart says what each message costs because the module has no image, why, and what helps. It returns "" unless Start has
// warned of that.
func (m *Module) SlowStart() string {
	if text := m.images.slowStart.Load(); text != nil {
		return *text
	}
	return ""
}

// Troubles returns what is wrong with the module's runs although they do not fail.
func (m *Module) Troubles() []health.Trouble {
	return m.report.listTroubles(m.kind.SharesMemory, m.otherInstances())
}

// otherInstances advises a kind of instance that starts less often, and that this module can have. It returns "" if there is none.
func (m *Module) otherInstances() string {
	const advice = "set instances = %q if messages may share memory"
	exports := m.Info().Exports
	switch {
	case m.kind.Background || m.cfg.Origin != nil || m.cfg.Durable || m.program.runsOnce():
		return ""
	case !m.kind.SharesMemory:
		return fmt.Sprintf(advice, Reuse)
	case slices.Contains(exports, backgroundExport) || m.program.sharesStart: // Go, JavaScript and Python
		return fmt.Sprintf(advice, Worker)
	}
	return ""
}

// Close unloads the module without waiting. Runs in flight finish, and the last one releases the code. Close
// may be called twice.
func (m *Module) Close() { m.pool.close() }

// release frees the images and gives up the compiled code. The pool calls it after Close, when the last run has ended.
func (m *Module) release() {
	m.images.freeAll()
	if b := m.base.Load(); b != nil {
		m.engine.bases.leave(b)
	}
	m.engine.unload(m)
	if left := m.cfg.Home.Left; left != nil {
		left()
	}
}

// Start starts one instance within Config.StartTimeout, to find a module that cannot start before its first message.
// If messages share instances, Start keeps this instance. Except for a Worker, Start keeps an image of the instance's
// memory, from which other instances are made. Without Start, every message starts an instance. If ctx ends, Start
// returns its error.
func (m *Module) Start(ctx context.Context) error {
	m.starting.Lock()
	defer m.starting.Unlock()
	defer m.engine.gate.awaitStartRoom(ctx, m.cfg.Memory)()
	return m.measureStart(ctx, m.start)
}

func (m *Module) start(ctx context.Context) error {
	inst, open := m.pool.enter()
	if !open {
		return errUnloaded
	}
	if inst != nil || m.images.current() != nil { // the module has started before
		m.pool.leave(inst, inst != nil)
		return nil
	}
	var c Call
	end := m.useBase(ctx)
	if end.Cause == "" && m.recallImage() {
		m.pool.leave(nil, false)
		return nil
	}
	if end.Cause == "" {
		keepLog := m.watchStart(&c)
		inst, end = m.supply.startWithoutMessage(ctx, &c, newDrawTracker(ctx, m))
		keepLog(inst != nil)
	}
	if inst == nil {
		m.pool.leave(nil, false)
		if end.Cause == abi.Cancelled {
			return ctx.Err()
		}
		unset := c.run.attributes.unset
		return &StartError{Text: end.Text, Unset: unset, Blamed: crash.Named(end.Text, unset),
			Cause: startCauses[end.Cause]}
	}
	if !m.kind.Background {
		m.images.takeFirst(&c, inst)
	}
	m.report.updateInfo(func(info *ModuleInfo) {
		info.Start = &StartInfo{Took: inst.startTook, Memory: inst.startSize,
			DrewRandom: len(c.run.start.draws.Draws) > 0, ReadClock: c.run.start.clock}
	})
	defer m.pool.leave(inst, true)
	if c.run.start.draws.missesImage(&m.cfg) {
		return lateStart(errSlowControlStart)
	}
	m.storeImage()
	return useSamples(ctx, m)
}

// StartError says why an instance cannot start.
type StartError struct {
	Text string
	// Unset has the last environment variables that a script looked for and the handler does not have.
	Unset []string
	// Blamed is the variable in Unset that Text names, or "".
	Blamed string
	Cause  startfail.Cause `json:"-"`
}

func (e *StartError) Error() string { return e.Text }

// CauseOf returns the cause of a StartError or RefusedError in err's chain. For other errors and for nil, it returns startfail.Other.
func CauseOf(err error) startfail.Cause {
	if e, ok := errors.AsType[*StartError](err); ok {
		return e.Cause
	}
	if e, ok := errors.AsType[*RefusedError](err); ok {
		return e.Cause
	}
	return startfail.Other
}

// startCauses are the ends of a start that a limit explains. Every other end has the cause startfail.Other.
var startCauses = map[abi.Cause]startfail.Cause{
	abi.Memory:  startfail.Memory,
	abi.Timeout: startfail.Timeout,
	abi.Limit:   startfail.Limit,
}

// lateStart returns the error of a start in which a step after the guest's own initialization has used up start_timeout.
func lateStart(err error) *StartError {
	return &StartError{Text: err.Error(), Cause: startfail.Timeout}
}
