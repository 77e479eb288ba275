package engine

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/tetratelabs/wazero/api"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/background"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/guestlog"
	"github.com/guesthand/guesthand/host/internal/sandbox/instance/kind"
)

// A worker instance lives like a process. It has one Call of its own for its whole life, and so keeps its sessions and its
// open calls between messages. Each message lends its Input to that Call, and gets the guest's output back.
//
//	start ─▶ message ─▶ idle ─▶ message ─▶ idle ─▶ ... ─▶ stop
//	worker.go           worker_idle.go                    worker_stop.go
//
// One goroutine uses the instance at a time: the goroutine of its message, or between messages a goroutine of its own.

// InBackground implements kind.Instance.
func (inst *instance) InBackground() kind.Lifecycle { return newWorker(inst) }

// phase is the value of the attribute "worker", which tells the guest why the host has called it.
type phase string

const (
	phaseStart       phase = "start"
	phaseMessage     phase = "message"
	phaseTransaction phase = "transaction" // a message whose writes are committed with its outcome
	phaseIdle        phase = "idle"
	phaseStop        phase = "stop"
)

// backgroundExport is called in the phases without a message. If the guest lacks this export, the host calls its entry.
const backgroundExport = "guesthand_background"

// maxFailedStarts is how often a message is put back, without spending an attempt, because an instance cannot start. This
// applies only to a module that has started before. The likely cause is then that a server which the start needs is down.
const maxFailedStarts = 20

// worker is the kind.Lifecycle of a worker instance, and the scope of that instance's own Call.
type worker struct {
	m       *Module
	inst    *instance
	own     Call
	serving *Call        // the Call of the current message; nil between messages
	entry   api.Function // for the phases without a message
	seat    Seat         // the instance's own seat at the handler's resource; may be nil

	// ctx is the context of all the guest's calls. A deadline or a stop ends it, because the guest cannot go on after either.
	ctx    context.Context
	cancel context.CancelFunc

	phase      phase
	knowsPhase bool            // the guest has read the attribute "worker", so its SDK supports this kind
	side       capability.Side // whether the guest's next calls are for the message or for background work
	clockAhead time.Duration   // how far the stop has moved the guest's monotonic clock
	renewedAt  time.Time       // when renewLimits last reset the per-run limits
	dead       bool            // the guest cannot be called again

	sends background.SendBudget
	idle  idleState
}

func newWorker(inst *instance) *worker {
	w := &worker{m: inst.m, inst: inst, sends: background.NewSendBudget(inst.m.cfg.Home.SendTotal)}
	w.ctx, w.cancel = context.WithCancel(context.Background())
	inst.own = &w.own
	w.own.prepare(w.m)
	w.own.run.scope = w
	w.own.run.calls.memory = inst.memory
	w.own.run.calls.lastID = wakeFD
	return w
}

// Start implements kind.Lifecycle. The guest may already make calls while it starts.
func (w *worker) Start(run context.Context) (abi.End, bool) {
	c := callOf(run)
	if w.m.cfg.Origin != nil { // a replay would make real calls
		c.finish()
		return abi.End{Cause: abi.Load, Text: `runs cannot be repeated with instances = "worker"; set instances = "fresh"`}, false
	}
	w.own.Input = w.inputBetweenMessages(c)
	w.enter(phaseStart)
	unfollow := w.follow(c)
	end, ok := w.startGuest()
	unfollow()
	c.run.attributes.unset = w.own.run.attributes.unset
	if ok {
		w.updateReservation()
		return end, true
	}
	c.finish()
	c.run.log = w.own.run.log
	c.run.ending.interruption = w.own.run.ending.interruption
	mayPass := w.m.Info().Start != nil && c.Tally.Interruptions < maxFailedStarts
	if mayPass && (end.Cause == abi.Load || end.Cause == abi.Timeout) {
		end.Cause = abi.Interrupted
		c.run.ending.interruption = byShortage
	}
	return end, false
}

// startGuest runs the guest's start in the worker's own Call. If the start fails, startGuest frees the instance.
func (w *worker) startGuest() (abi.End, bool) {
	began := time.Now()
	if seat := w.m.cfg.Home.Seat; seat != nil {
		w.seat = seat()
	}
	err := w.inst.initialize(&w.own)
	if err == nil {
		err = w.runStartPhase()
	}
	if err != nil {
		end := w.inst.startFailure(&w.own, err, w.own.stop.Cause())
		w.free()
		return end, false
	}
	w.inst.noteStarted(began)
	w.inst.holdings.tracker.Start(w.inst.measure(&w.own, nil))
	w.m.line.noteStart(w.inst.startTook)
	return abi.End{}, true
}

// runStartPhase follows the module's initializers, and lets the guest finish the asynchronous part of its start.
func (w *worker) runStartPhase() (err error) {
	defer catchPanic(&err)
	if !w.knowsPhase || w.m.program.code.Machine.ClosesOnDone {
		const text = `instances = "worker" needs a module in Go, JavaScript or Python that is built with this ` +
			`version of guesthand and its SDK; build it again, or set instances = "reuse"`
		w.own.run.ending.force(abi.End{Cause: abi.Load, Text: text})
		return errEnded
	}
	w.entry = w.inst.mod.ExportedFunction(backgroundExport)
	if w.entry == nil {
		w.entry = w.inst.entry
	}
	return w.callGuest()
}

func (w *worker) callGuest() error {
	w.own.run.function = w.entry
	return callForEffect(&w.own, w.entry)
}

// follow applies the deadline of c, and a stop of c, to the worker's own Call, until unfollow is called. Meanwhile the guest's
// processor time counts for c.
func (w *worker) follow(c *Call) (unfollow func()) {
	w.own.stop.MoveDeadline(c.stop.Deadline())
	w.own.run.processor = c.run.processor
	forwarded := make(chan struct{})
	cancel := context.AfterFunc(c.stop.Context(), func() {
		defer close(forwarded)
		if cause := c.stop.Cause(); cause != "" {
			w.own.Stop(cause)
		}
		w.cancel()
	})
	return func() {
		w.own.run.processor = &w.own.run.ownProcessor
		if !cancel() {
			<-forwarded
		}
	}
}

// enter begins a phase, and clears what the previous phase has read, written or been refused.
func (w *worker) enter(p phase) {
	w.phase = p
	w.side = capability.UnknownSide
	r := &w.own.run
	r.starting = p == phaseStart
	r.output = output{}
	r.streams.stdinPos = 0
	r.refusals.beginPhase()
	w.renewLimits()
}

// renewLimits resets the counters of the per-run limits: for the log, for written files and for each capability's calls.
func (w *worker) renewLimits() {
	w.renewedAt = time.Now()
	r := &w.own.run
	r.refusals.warnedBackground = false
	if r.calls.computing != nil {
		r.calls.computing.CloseStale()
	}
	w.inst.warnOfDisk(w.inst.files.disk.Renew())
	r.log.Flush()
	r.log = guestlog.Log{}
	w.own.beginLog()
	for _, s := range r.calls.sessions {
		if renewer, ok := s.Session.(capability.Renewer); ok {
			renewer.Renew()
		}
	}
}

// Serve implements kind.Lifecycle. Calls that the guest has begun stay open after the message.
func (w *worker) Serve(run context.Context, end *abi.End) {
	c := callOf(run)
	if c.stop.Cause() != "" {
		*end = c.run.ending.stopped(c.finish())
		return
	}
	if w.m.cfg.Home.Commits {
		w.enter(phaseTransaction)
	} else {
		w.enter(phaseMessage)
	}
	w.sends.Inherit(c.Headers)
	w.setMessage(c, c.Input)
	defer w.setMessage(nil, w.inputBetweenMessages(c))

	own := &w.own
	w.dead = true // stays set if the host panics
	unfollow := w.follow(c)
	var err error
	if w.inst.attach(own) {
		err = w.inst.callEntry(own)
		w.inst.awaitDeliveries(own, err)
	}
	w.inst.detach(own, err, own.stop.Cause(), end)
	unfollow()
	c.finish()
	w.dead = err != nil || own.run.ending.forced || w.ctx.Err() != nil

	for _, s := range own.run.calls.sessions {
		if settler, ok := s.Session.(capability.Settler); ok {
			c.run.processor.pause()
			w.inst.noteLeftover(settler.Settle(end))
		}
	}
	w.handBack(c)
	if w.dead {
		w.reportLoss(end.Text)
	}
}

// handBack gives a message's Call what the guest has produced in the worker's own Call.
func (w *worker) handBack(c *Call) {
	own := &w.own.run
	c.run.output = own.output
	c.run.refusals.refusalState = own.refusals.refusalState
	c.run.ending.endState = own.ending.endState
	c.run.log = own.log
	c.beginLog()
	own.log = guestlog.Log{}
	w.own.beginLog()
}

// inputBetweenMessages returns the Input for the time after c. The StandIn of c stays, so that data which a test's message
// has buffered never reaches a real server.
func (w *worker) inputBetweenMessages(c *Call) Input {
	home := &w.m.cfg.Home
	return Input{Logger: c.Logger, StandIn: c.StandIn, Bucket: home.Bucket, Observer: home.Observer}
}

// setMessage gives the worker's own Call another Input. message is nil between messages.
func (w *worker) setMessage(message *Call, in Input) {
	w.own.inputMu.Lock()
	defer w.own.inputMu.Unlock()
	w.serving = message
	w.own.Input = in
}

// Reusable implements kind.Lifecycle. A worker instance may grow further than a reused instance, because its start costs more.
func (w *worker) Reusable(*abi.End) (bool, string) {
	if w.dead { // reportLoss has already given the reason
		return false, ""
	}
	s := w.inst.State()
	if s.Size > s.Limit-(s.Limit-s.StartSize)/8 {
		return false, cmp.Or(s.Leftover, s.GrowthReason())
	}
	return s.Leftover == "", s.Leftover
}

// runWithoutMessage calls the guest in the idle or the stop phase. If the guest fails, the worker is dead.
func (w *worker) runWithoutMessage(p phase, deadline time.Time) {
	if w.dead {
		return
	}
	defer w.recoverBug()
	w.own.run.processor.begin(w.m, clock.now())
	defer func() { w.m.reportCPU(w.own.run.processor.end(!w.dead)) }()
	w.enter(p)
	w.own.stop.MoveDeadline(deadline)
	err := w.callGuest()
	w.own.run.log.Flush()
	if err == nil && w.ctx.Err() == nil {
		return
	}
	w.dead = true
	switch {
	case w.own.stop.Cause() != "":
		w.reportLoss(fmt.Sprintf("its background work has not paused for %s", w.idle.patience))
	case err == nil || w.own.run.ending.forcedEnd.Cause == abi.Timeout:
		w.reportLoss(fmt.Sprintf("it takes longer than %s to stop", stopTime))
	default:
		w.reportLoss("in the background: " + w.own.run.ending.ofFailure(w.inst, err, "").Text)
	}
}

// reportLoss tells the log and `guesthand status` that the guest has ended without an orderly stop.
func (w *worker) reportLoss(why string) {
	w.m.report.workerLost(w.m.publishable([]byte(why), maxRefusal))
}
