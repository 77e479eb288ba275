package engine

import (
	"runtime/debug"
	"slices"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/background"
	"github.com/guesthand/guesthand/host/internal/sandbox/tape"
)

// A worker instance must flush its buffers before it ends, and most libraries flush only on a timer. So the host moves the
// guest's monotonic clock ahead, which makes each timer due once. Before and after each jump of the clock comes a round, in
// which the guest runs until it is quiet.

const (
	// stopTime is how long the guest's hooks may take. The guest has the same time to return from its background work.
	stopTime = 20 * time.Second
	// wholeStopTime also covers the rounds. It is a little less than a host waits for its engine to close.
	wholeStopTime = 28 * time.Second
	// longJump makes even slow intervals due.
	longJump = time.Hour
	// shortJump follows longJump, for a buffer that the flush of another buffer has filled.
	shortJump = 10 * time.Second
)

// Close implements kind.Lifecycle. It stops the guest in a goroutine, which counts as a user of the module's pool.
func (w *worker) Close() {
	w.m.pool.addUser()
	go func() {
		w.protect(w.stopGuest)
		w.free()
		w.m.engine.gate.wakeOne()
		w.m.pool.leave(nil, false)
	}()
}

func (w *worker) stopGuest() {
	deadline := time.Now().Add(wholeStopTime)
	if !w.recall(stopTime, nil) {
		return
	}
	defer time.AfterFunc(time.Until(deadline), w.cancel).Stop()
	w.idle.stopping = true
	round := func(jump time.Duration) {
		w.clockAhead += jump
		w.own.run.recording.clockBehind = -int64(w.clockAhead)
		w.runIdlePhase(time.Now(), deadline)
	}
	round(0) // the calls that are under way finish first, because a jump would also make their timeouts due
	round(longJump)
	round(shortJump)
	w.runHooks(min(stopTime, time.Until(deadline)))
	round(0)
	if !w.dead && slices.ContainsFunc(w.own.run.calls.open, isPendingWrite) {
		w.m.report.warn("unfinished work was dropped: a worker instance has stopped before a server had answered")
	}
}

// runHooks calls the guest in the stop phase. The guest returns when its hooks have finished the work that they began.
func (w *worker) runHooks(limit time.Duration) {
	defer time.AfterFunc(limit, w.cancel).Stop()
	w.runWithoutMessage(phaseStop, time.Now().Add(limit))
}

// describeRound describes a stopping guest that waits in the given poll.
func (w *worker) describeRound(p *tape.Poll) background.Round {
	calls := &w.own.run.calls
	return background.Round{
		Took:        time.Since(w.idle.recalledAt),
		SinceAnswer: time.Since(calls.lastAnswer),
		NextTimer:   p.After,
		Runnable:    p.Ready(),
		Writing:     slices.ContainsFunc(calls.open, isPendingWrite),
		Reading:     slices.ContainsFunc(calls.open, expectsAnswer) || w.inConversation(),
	}
}

func isPendingWrite(x *exchange) bool { return !x.Done && x.writes(nil) }

// expectsAnswer is false for the read of a connection, because libraries keep such a read open all the time.
func expectsAnswer(x *exchange) bool { return !x.Done && !x.Op.Piecewise }

// free ends the worker's calls and sessions, and frees its instance. It may be called twice.
func (w *worker) free() {
	w.dead = true
	w.cancel()
	w.own.run.processor = &w.own.run.ownProcessor // after a panic, it may still be that of a message in another goroutine
	calls := &w.own.run.calls
	w.protect(calls.closeAll)
	w.protect(func() {
		calls.endSessions(w.inst, &abi.End{Cause: abi.Returned, Outcome: abi.Outcome{Kind: abi.Success}})
	})
	calls.sessions = nil
	if w.seat != nil {
		w.protect(w.seat.Leave)
	}
	w.protect(w.inst.Close)
}

// protect runs a step outside of Module.Run. A panic in the step must end neither the host nor the steps that follow.
func (w *worker) protect(step func()) {
	defer w.recoverBug()
	step()
}

// recoverBug logs a panic and marks the worker as dead. It must be deferred.
func (w *worker) recoverBug() {
	if bug := recover(); bug != nil {
		w.m.engine.logger.Error("background work panicked", logkey.Job, w.m.cfg.Job, "panic", bug, "stack", string(debug.Stack()))
		w.dead = true
	}
}
