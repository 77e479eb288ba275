package engine

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tetratelabs/wazero"
	"golang.org/x/time/rate"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/engine/internal/check"
	"github.com/guesthand/guesthand/host/engine/internal/compile"
	"github.com/guesthand/guesthand/host/engine/internal/crash"
	"github.com/guesthand/guesthand/host/engine/internal/guestlog"
	"github.com/guesthand/guesthand/host/engine/internal/inner"
	"github.com/guesthand/guesthand/host/engine/rewrite"
	"github.com/guesthand/guesthand/host/internal/base/secrets"
	"github.com/guesthand/guesthand/host/internal/diagnose/health"
	"github.com/guesthand/guesthand/host/internal/durable/tape"
	"github.com/guesthand/guesthand/host/internal/folders"
	"github.com/guesthand/guesthand/host/internal/startfail"
	"github.com/guesthand/guesthand/host/logkey"
)

// Module is a loaded handler: it is checked and compiled once, and runs any number of messages. Its methods may
// be called concurrently. Each run in flight has its own instance; pool.go decides how many are kept.
type Module struct {
	engine   *Engine
	cfg      Config
	grants   map[string]any // by key
	folders  *folders.Grant // nil: none
	sections map[string][]byte
	code     *compile.Code
	inner    []inner.Module
	outline  rewrite.Outline
	dialect  Dialect
	entry    string   // the export that takes the messages
	starters []string // the exports that start an instance
	guest    wazero.ModuleConfig
	reuse    bool // messages share instances
	// reportsUnfinished is true if the guest can report that a message left something running.
	reportsUnfinished bool
	gone              chan struct{} // closed after Close, when the last run has ended

	mu      sync.Mutex
	info    ModuleInfo // Start adds Start, Image and the reasons
	closed  bool
	running int
	idle    []*instance // in the order in which they became idle
	trimmer *time.Timer // closes idle instances that no message needs; nil if there are none
	// snap is the state that instances are made from. Start sets it. If it is nil, instances are started.
	snap    *snapshot
	reseeds bool // see Reseeds
	// spare is the other one if there are a cold and a warm image. The premises, which may be nil, choose between them.
	spare    *snapshot
	premises atomic.Pointer[premises]

	need         atomic.Uint64 // what an instance cost lately, in bytes
	logs         *guestlog.Meter
	scrub        *secrets.Scrubber // every text that leaves a run passes it
	starting     sync.Mutex        // held by Start
	starts       chan struct{}     // holds a value for each run that starts an instance
	firstInLine  chan struct{}     // holds a value while a run waits for memory; the others wait for that run
	started      sync.Map          // see capability.Run.Started
	troubles     health.Troubles
	envWarning   sync.Once
	imageWarning sync.Once

	throttleWarning sync.Once
	spoiledWarning  rate.Sometimes
	lostBecause     atomic.Pointer[string] // why a shared instance was last replaced
}

func newModule(e *Engine, cfg Config, l *check.Module, info ModuleInfo, c *compile.Code) *Module {
	// The sections share memory with the module's bytes, which are not kept.
	sections := make(map[string][]byte, len(l.Sections))
	for name, data := range l.Sections {
		sections[name] = bytes.Clone(data)
	}
	return &Module{
		engine:   e,
		cfg:      cfg,
		grants:   grantsOf(&cfg),
		folders:  folders.GrantOf(cfg.Grants[folders.Key]),
		sections: sections,
		code:     c,
		outline:  l.Outline,
		info:     info,
		dialect:  info.Dialect,
		entry:    info.Entry,
		starters: l.Initializers(),
		guest:    guestConfig(),
		reuse:    info.Instances == Reuse || info.Instances == Worker,
		gone:     make(chan struct{}),
		logs:     guestlog.NewMeter(cfg.Log),
		scrub:    secrets.NewScrubber(cfg.Secrets, cfg.Hidden),
		starts:   make(chan struct{}, maxStarts()),

		spoiledWarning:    rate.Sometimes{Interval: spoiledEvery},
		firstInLine:       make(chan struct{}, 1),
		reportsUnfinished: l.ReportsUnfinished(),
	}
}

// Info describes the module. Its Instances are certain only after Start.
func (m *Module) Info() ModuleInfo {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.info
}

// Config returns the configuration in effect, with its defaults.
func (m *Module) Config() Config { return m.cfg }

// Close unloads the module without waiting. Runs in flight finish, and the last one releases the code. Close
// may be called twice.
func (m *Module) Close() {
	m.mu.Lock()
	if m.closed {
		m.mu.Unlock()
		return
	}
	m.closed = true
	m.running++ // counts as a run, so that the image outlives the idle instances
	idle := m.idle
	m.idle = nil
	if m.trimmer != nil {
		m.trimmer.Stop()
	}
	m.mu.Unlock()
	for _, inst := range idle {
		inst.close()
	}
	m.leave(nil, false)
}

// release frees the image and gives up the code. No run may be left.
func (m *Module) release() {
	m.freeImage(m.snap)
	m.freeImage(m.spare)
	m.engine.codes.Release(m.code)
	m.engine.innerLoader().Release(m.inner)
	m.engine.mu.Lock()
	delete(m.engine.modules, m)
	m.engine.mu.Unlock()
	if left := m.cfg.Home.Left; left != nil {
		left()
	}
	close(m.gone)
}

// Start starts one instance within Config.StartTimeout, to find a module that cannot start before its first message.
// If messages share instances, Start keeps this one. Except for a Worker, it keeps an image of its memory, from which
// others are made. Without Start, every message starts an instance. If ctx ends, Start returns its error.
func (m *Module) Start(ctx context.Context) error {
	m.starting.Lock()
	defer m.starting.Unlock()
	inst, snap, open := m.enter()
	if !open {
		return errGone
	}
	if inst != nil || snap != nil {
		m.leave(inst, inst != nil)
		return nil
	}
	var c Call
	stop := context.AfterFunc(ctx, func() { c.Stop(abi.Cancelled) })
	defer stop()
	c.prepare(m)
	c.run.tape = tape.Starting((*runner)(&c), m.cfg.Origin)
	c.run.drawing = m.newDrawing(ctx)
	inst, end := m.start(&c)
	c.finish()
	if inst == nil {
		m.leave(nil, false)
		if end.Cause == abi.Cancelled {
			return ctx.Err()
		}
		return &StartError{Text: end.Text, Unset: c.run.unset, Blamed: crash.Named(end.Text, c.run.unset),
			causeTag: startfail.TagOf(startCauses[end.Cause])}
	}
	m.recordStart(inst, &c)
	defer m.leave(inst, true)
	if c.run.drawing.missesImage(&m.cfg) {
		return lateStart(errLateTwin)
	}
	return m.useSamples(ctx)
}

// slowStart is how long each message may wait for its instance to start without a warning in the log.
const slowStart = time.Millisecond

// recordStart records how an instance started. It also makes the image of its memory.
func (m *Module) recordStart(inst *instance, c *Call) {
	var snap *snapshot
	var err error
	if inst.worker == nil {
		snap, err = m.snapshot(inst, &c.run)
		if err == nil {
			err = m.tryOut(c, inst, snap)
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.info.Start = &StartInfo{Took: inst.startTook, Memory: inst.startSize,
		DrewRandom: len(c.run.drawing.Draws) > 0, ReadClock: c.run.readClock}
	switch {
	case inst.worker != nil:
	case m.reuse && err != nil:
		m.info.InstancesWhy += "; each instance starts for itself: " + err.Error()
		m.engine.logger.Info("each reused instance starts for itself, see docs/random.md", logkey.Job, m.cfg.Job, logkey.Reason, err.Error())
	case err != nil:
		m.info.NoImage = err.Error()
		if inst.startTook >= slowStart {
			m.engine.logger.Warn("every message must start an instance, see docs/instances.md",
				logkey.Job, m.cfg.Job, logkey.Duration, inst.startTook, logkey.Reason, m.info.NoImage)
		}
		m.info.InstancesWhy = fmt.Sprintf("every message starts an instance, which takes %s: %s",
			inst.startTook.Round(10*time.Microsecond), m.info.NoImage)
	default:
		m.snap = snap
		m.engine.budget.AddImage(snap.image.Cost(), m.cfg.Job)
		m.info.Image = &ImageInfo{Size: snap.image.Size(), Kept: snap.image.Cost()}
		if !m.reuse {
			m.info.InstancesWhy = "the memory is restored after each message"
		}
		m.adoptRandomness(&snap.random)
		if why := snap.image.Unshared(); why != nil {
			m.info.InstancesWhy += "; each instance has a copy of the image (" + why.Error() + ")"
			m.learn(ownCost + snap.image.Size())
		}
	}
}

// tryOut makes an instance from a snapshot and compares it with the instance that was started.
func (m *Module) tryOut(c *Call, started *instance, s *snapshot) error {
	inst, err := m.fromSnapshot(c, s)
	if err == nil {
		same := s.image.Same(inst.over.Bytes())
		for i, g := range inst.globals {
			same = same && g.Get() == started.globals[i].Get()
		}
		inst.close()
		if !same {
			err = errors.New("an instance made from it differs")
		}
	}
	if err != nil {
		s.image.Free()
		return fmt.Errorf("try the memory image: %w", err)
	}
	return nil
}

// expectedInstances returns the mode, and its reason, before an instance was started.
func expectedInstances(l *check.Module, cfg Config) (Instances, string) {
	switch {
	case l.OldScript && cfg.Instances == "" && cfg.Origin == nil: // a run with an origin must not depend on earlier ones
		return Reuse, "the default for JavaScript that an earlier guesthand built: messages share the memory"
	case l.Dialect == check.Command || l.Entry == check.StartExport:
		return Fresh, "a command always gets a new memory"
	case cfg.Instances == Worker:
		return Worker, "configured: messages share the memory, connections and background work"
	case cfg.Instances == Reuse:
		return Reuse, "configured: messages share the memory"
	}
	return Fresh, "every message finds the memory of a newly started instance"
}

// runsOnce reports whether the entry is _start. The exit code is then the outcome, and the memory cannot serve
// a second message.
func (m *Module) runsOnce() bool { return m.entry == check.StartExport }

var errGone = errors.New("the handler was unloaded")

// trapText describes a trap in the module's code.
func (m *Module) trapText(err error) (text, stack string) {
	return crash.Functions{Outline: &m.outline, Names: m.sections["name"], Shift: m.code.Shift}.Trap(err)
}
