package engine

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/tetratelabs/wazero/api"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/engine/internal/guestlog"
	"github.com/guesthand/guesthand/host/internal/capability"
	"github.com/guesthand/guesthand/host/logkey"
)

// An instance of the kind Worker lives like a process. It has one Call of its own for its whole life, and so keeps its sessions
// and open calls. Each message lends its input to that Call, and gets its progress back.
//
//	start ─▶ message ─▶ idle ─▶ message ─▶ idle ─▶ ... ─▶ stop
//	worker.go           worker_idle.go                    worker_stop.go
//
// One goroutine has the instance at a time: that of its message, or else one of its own.

// phase is the value of the attribute "worker".
type phase string

const (
	phaseStart       phase = "start"
	phaseMessage     phase = "message"
	phaseTransaction phase = "transaction" // a message whose writes are committed with its outcome
	phaseIdle        phase = "idle"
	phaseStop        phase = "stop"
)

// backgroundExport is called in the phases without a message. A guest that lacks it gets those calls at its entry.
const backgroundExport = "guesthand_background"

// worker is what an instance of that kind has beyond others.
type worker struct {
	m     *Module
	inst  *instance
	own   Call
	entry api.Function // for the phases without a message
	seat  Seat         // may be nil

	// ctx is the context of all its calls. A deadline or a stop ends it, because the guest cannot go on after either.
	ctx    context.Context
	cancel context.CancelFunc

	phase phase
	side  capability.Side
	aware bool          // the guest has asked for its phase
	ahead time.Duration // how far its monotonic clock was moved
	dead  bool          // the guest cannot be called again
	idling

	phases    int    // counts them
	toldAside bool   // the guest has said that its next call is background work
	warned    bool   // of a refusal, since renew
	mayFollow int    // how many messages may still follow from background work
	earned    int    // what was added to mayFollow since tree began
	tree      string // the place of those messages; "" before the first

	mu      sync.Mutex // lets the goroutines of calls use the observers in own
	message *Call      // nil between messages
}

// maxFailedStarts is how often a message is put back, without a spent attempt, for a module that has started before. A server
// that its start needs is probably away.
const maxFailedStarts = 20

// startWorker is Module.start for this kind.
func (m *Module) startWorker(c *Call) (*instance, abi.End) {
	if m.cfg.Origin != nil { // a replay would make real calls
		c.finish()
		return nil, abi.End{Cause: abi.Load, Text: `runs cannot be repeated with instances = "worker"; set instances = "fresh"`}
	}
	w := &worker{m: m, mayFollow: m.cfg.Home.SendTotal}
	w.ctx, w.cancel = context.WithCancel(context.Background())
	w.own.Input = w.inputAfter(c)
	w.own.prepare(m)
	w.own.run.worker = w
	w.own.run.lastID = bellID
	w.enter(phaseStart)

	unfollow := w.follow(c)
	inst, end := m.startIn(&w.own)
	unfollow()
	c.run.unset = w.own.run.unset
	if inst == nil {
		c.finish()
		c.run.log = w.own.run.log
		if m.Info().Start != nil && c.Tally.Interruptions < maxFailedStarts && (end.Cause == abi.Load || end.Cause == abi.Timeout) {
			end.Cause = abi.Interrupted
		}
	}
	return inst, end
}

// adopt precedes the start of the worker's instance, which may already make calls.
func (w *worker) adopt(inst *instance) {
	w.inst, inst.worker = inst, w
	w.own.run.account = inst.memory
	if seat := w.m.cfg.Home.Seat; seat != nil {
		w.seat = seat()
	}
}

// finishStart follows the module's initializers.
func (w *worker) finishStart() error {
	if !w.aware || w.m.code.Machine.ClosesOnDone {
		const text = `instances = "worker" needs a module in Go, JavaScript or Python that is built with this ` +
			`version of guesthand and its SDK; build it again, or set instances = "reuse"`
		w.own.run.ended, w.own.run.end = true, abi.End{Cause: abi.Load, Text: text}
		return errEnded
	}
	if w.entry = w.inst.mod.ExportedFunction(backgroundExport); w.entry == nil {
		w.entry = w.inst.entry
	}
	return w.callGuest()
}

func (w *worker) callGuest() error {
	w.own.run.function = w.entry
	return callForEffect(&w.own, w.entry)
}

// follow makes the deadline and the stop of c those of the worker, until unfollow.
func (w *worker) follow(c *Call) (unfollow func()) {
	w.own.run.deadline = c.run.deadline
	passed := make(chan struct{})
	stop := context.AfterFunc(c.context(), func() {
		defer close(passed)
		if cause := c.stopCause(); cause != "" {
			w.own.Stop(cause)
		}
		w.cancel()
	})
	return func() {
		if !stop() {
			<-passed
		}
	}
}

// enter begins a phase.
func (w *worker) enter(p phase) {
	w.phase = p
	w.phases++
	w.side, w.toldAside = capability.UnknownSide, false
	w.own.run.progress = progress{}
	w.own.run.starting = p == phaseStart
	w.own.run.slice = time.Now()
	w.renew()
}

// renew lets the limits of a run begin again.
func (w *worker) renew() {
	w.renewed = time.Now()
	w.warned = false
	if p := w.own.run.computing; p != nil {
		p.CloseStale()
	}
	if w.inst != nil {
		w.inst.warnOfDisk(w.inst.files.disk.Renew())
	}
	w.own.run.log.Flush()
	w.own.run.log = guestlog.Log{}
	w.own.prepare(w.m)
	for _, s := range w.own.run.sessions {
		if r, ok := s.Session.(capability.Renewer); ok {
			r.Renew()
		}
	}
}

// serve is Module.call for this kind.
func (w *worker) serve(c *Call, end *abi.End) {
	if cause := c.stopCause(); cause != "" {
		c.finish()
		*end = abi.End{Cause: cause, Text: stopText(cause)}
		return
	}
	own := &w.own
	if w.m.cfg.Home.Commits {
		w.enter(phaseTransaction)
	} else {
		w.enter(phaseMessage)
	}
	w.inherit(c.Headers)
	w.lend(c, c.Input)
	defer w.lend(nil, w.inputAfter(c))

	w.dead = true // in case of a panic
	unfollow := w.follow(c)
	returned := w.m.call(own, w.inst, end)
	unfollow()
	c.finish()
	w.dead = !returned || w.ctx.Err() != nil

	for _, s := range own.run.sessions {
		if settler, ok := s.Session.(capability.Settler); ok {
			w.inst.spoil(settler.Settle(end))
		}
	}
	c.run.progress, c.run.ended, c.run.trapStack = own.run.progress, own.run.ended, own.run.trapStack
	c.run.log, own.run.log = own.run.log, guestlog.Log{}
	c.prepare(w.m)
	own.prepare(w.m)
	if w.dead {
		w.reportLoss(end.Text)
	}
}

// inputAfter returns the Input for the time without a message. A stand-in stays, so that what a test's message has buffered
// does not reach a real server.
func (w *worker) inputAfter(c *Call) Input {
	home := &w.m.cfg.Home
	return Input{Logger: c.Logger, StandIn: c.StandIn, Bucket: home.Bucket, Observer: home.Observer}
}

// lend gives the worker's Call the input of a message, or takes it back.
func (w *worker) lend(message *Call, in Input) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.message = message
	w.own.Input = in
}

// background runs the guest without a message. If it fails, the worker is dead.
func (w *worker) background(p phase, deadline time.Time) {
	if w.dead {
		return
	}
	defer w.recoverBug()
	w.enter(p)
	w.own.run.deadline = deadline
	err := w.callGuest()
	w.own.run.log.Flush()
	if err == nil && w.ctx.Err() == nil {
		return
	}
	w.dead = true
	switch {
	case w.own.stopCause() != "":
		w.reportLoss(fmt.Sprintf("its background work has not paused for %s", w.patience))
	case err == nil || w.own.run.end.Cause == abi.Timeout:
		w.reportLoss(fmt.Sprintf("it takes longer than %s to stop", stopTime))
	default:
		w.reportLoss("in the background: " + w.own.failed(w.inst, err, "").Text)
	}
}

// reportLoss tells the log and `guesthand status` that the guest has ended without its stop.
func (w *worker) reportLoss(why string) {
	const text = "a worker instance was lost, and with it what it had buffered"
	why = w.own.shown([]byte(why), maxRefusal)
	w.m.lostBecause.Store(&why)
	w.m.engine.logger.Warn(text, logkey.Job, w.m.cfg.Job, logkey.Reason, why)
	w.m.troubles.Caught(text, why)
}

// hasMessage is false while an instance starts, and between the messages of a worker.
func (c *Call) hasMessage() bool {
	return !c.run.starting && (c.run.worker == nil || c.run.worker.message != nil)
}

// sealed reports whether the guest cannot reach the outside, because all messages will share what it does now.
func (c *Call) sealed() bool { return c.run.starting && c.run.worker == nil }
