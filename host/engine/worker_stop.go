package engine

import (
	"runtime/debug"
	"slices"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/capability"
	"github.com/guesthand/guesthand/host/internal/durable/tape"
	"github.com/guesthand/guesthand/host/logkey"
)

// A worker must flush its buffers before it ends, and most code does that only on a timer. So the host moves the guest's
// monotonic clock ahead, which makes each timer due once. Before and after that, the guest runs until it is quiet.

const (
	// stopTime bounds all of that.
	stopTime = 20 * time.Second
	// The first jump reaches slow intervals. The second is for a buffer that another one has filled.
	longJump  = time.Hour
	shortJump = 10 * time.Second

	// How long one round waits for calls that change something, for those that read, and for timers between calls. The
	// last two may be an endless poll and a heartbeat.
	writesTime = 4 * time.Second
	readsTime  = 2 * time.Second
	pausesTime = time.Second
	// longestPause is the time between two calls from which they are not one piece of work.
	longestPause = 250 * time.Millisecond
)

// retire stops the worker and frees its instance, without waiting. The caller counts as a run of the module.
func (w *worker) retire() {
	w.m.mu.Lock()
	w.m.running++
	w.m.mu.Unlock()
	go func() {
		w.survive(w.stop)
		w.release()
		w.m.engine.passOn()
		w.m.leave(nil, false)
	}()
}

func (w *worker) stop() {
	deadline := time.Now().Add(stopTime)
	if !w.claim(stopTime, nil) {
		return
	}
	defer time.AfterFunc(time.Until(deadline), w.cancel).Stop()
	w.stopping = true
	round := func(jump time.Duration) {
		w.ahead += jump
		w.own.run.clockBehind = -int64(w.ahead)
		w.idle(time.Now(), deadline)
	}
	round(0) // a jump would also end the time limits of calls that are under way
	round(longJump)
	round(shortJump)
	w.background(phaseStop, deadline)
	round(0)
	if !w.dead && slices.ContainsFunc(w.own.run.open, w.writes) {
		w.m.engine.logger.Warn("unfinished work was dropped: a worker instance has stopped before a server had answered",
			logkey.Job, w.m.cfg.Job)
	}
}

// isQuiet reports whether a round is over.
func (w *worker) isQuiet(p *tape.Poll) bool {
	took, open := time.Since(w.since), w.own.run.open
	switch {
	case took > writesTime:
		return true
	case p.After == 0, p.Ready(), slices.ContainsFunc(open, w.writes):
		return false
	case took > readsTime:
		return true
	case w.midway(), slices.ContainsFunc(open, expectsAnswer):
		return false
	}
	soon := p.After > 0 && p.After < longestPause
	return !soon || took > pausesTime || min(took, time.Since(w.lastCall)) > longestPause
}

func (w *worker) writes(x *exchange) bool {
	return !x.Done && x.Op.Effect == capability.Writes && x.Op.Changes(&x.Call, nil)
}

// expectsAnswer is false for the read of a connection, which libraries keep open all the time.
func expectsAnswer(x *exchange) bool { return !x.Done && !x.Op.Piecewise }

// release ends the worker's calls and sessions, and frees its instance. It may be called twice.
func (w *worker) release() {
	w.dead = true
	w.cancel()
	w.survive(w.own.endCalls)
	w.survive(func() {
		w.own.endSessions(w.inst, &abi.End{Cause: abi.Returned, Outcome: abi.Outcome{Kind: abi.Success}})
	})
	w.own.run.sessions = nil
	if w.seat != nil {
		w.survive(w.seat.Leave)
	}
	w.survive(w.inst.free)
}

// survive takes a step outside a run. A bug there must end neither the host nor the steps that follow.
func (w *worker) survive(step func()) {
	defer w.recoverBug()
	step()
}

// recoverBug must be deferred.
func (w *worker) recoverBug() {
	if bug := recover(); bug != nil {
		w.m.engine.logger.Error("background work panicked", logkey.Job, w.m.cfg.Job, "panic", bug, "stack", string(debug.Stack()))
		w.dead = true
	}
}
