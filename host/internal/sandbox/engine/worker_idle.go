package engine

import (
	"context"
	"slices"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/background"
	"github.com/guesthand/guesthand/host/internal/sandbox/tape"
)

const (
	// wakeFD is a file descriptor of each worker instance. It becomes readable when the guest should return from the idle phase.
	wakeFD = fdStderr + 1
	// transactionTime is how long a message waits for background work that is in the middle of a transaction.
	transactionTime = time.Second
	// renewEvery is how often the per-run limits are reset while the instance has no message.
	renewEvery = time.Minute

	forever = 100 * 365 * 24 * time.Hour
)

var wakeOp = &capability.Op{Effect: capability.Relays}

// idleState is the state of a worker between messages, when a goroutine of its own runs the guest's background work.
type idleState struct {
	// These two channels are nil unless that goroutine was started and the host has not waited for it yet.
	recalled chan struct{} // closed when the host wants the guest to return
	returned chan struct{} // closed when the goroutine has ended

	wake       exchange      // the pseudo call behind wakeFD; its field Done makes the descriptor readable
	recalledAt time.Time     // when the guest's poll first saw that the host wants it to return; zero before that
	patience   time.Duration // how long the host has waited for a guest that did not return
	stopping   bool          // the idle phase is a round of the stop

	cpu background.CPUBudget
}

func (s *idleState) isRecalled() bool {
	select {
	case <-s.recalled:
		return true
	default:
		return false
	}
}

// Recycle implements kind.Lifecycle. An instance that is kept does its background work until Acquire or Close.
func (w *worker) Recycle(keep bool) bool {
	if !keep || w.idle.returned != nil {
		return keep
	}
	w.updateReservation()
	w.inst.memory.beginRun(w.m.engine.gate)
	w.own.run.instance = w.inst
	returned := make(chan struct{})
	w.idle.returned = returned
	w.idle.recalled = make(chan struct{})
	go func() {
		defer close(returned)
		w.runIdlePhase(time.Time{}, time.Now().Add(forever))
		if w.dead { // a dead guest's connections and locks must not stay until the next message comes
			w.free()
		}
	}()
	return true
}

// updateReservation makes the memory budget count what the instance has now. The guest must not be running.
func (w *worker) updateReservation() {
	memory := w.inst.memory
	memory.mu.Lock() // the goroutines of open calls also change the reservation
	defer memory.mu.Unlock()
	w.m.memory.settle(memory)
	w.m.memory.recordUsage(memory.reserved)
}

func (w *worker) runIdlePhase(recalledAt, deadline time.Time) {
	w.idle.wake.Op = wakeOp
	w.idle.wake.Done = false
	w.idle.recalledAt = recalledAt
	w.runWithoutMessage(phaseIdle, deadline)
}

// Acquire implements kind.Lifecycle. It waits until the guest has returned from its background work.
func (w *worker) Acquire(run context.Context) bool { return w.recall(w.m.cfg.Timeout, run.Done()) }

// recall ends the idle phase, and reports whether the worker is alive. A guest that does not return within patience is
// killed. If giveUp is closed first, recall returns false while the guest still runs, and only another recall may follow.
func (w *worker) recall(patience time.Duration, giveUp <-chan struct{}) bool {
	s := &w.idle
	if s.returned == nil {
		return !w.dead
	}
	if !s.isRecalled() {
		close(s.recalled)
	}
	select {
	case <-s.returned:
	case <-giveUp:
		return false
	case <-time.After(patience):
		s.patience = patience
		w.own.Stop(abi.Cancelled)
		w.cancel()
		<-s.returned
		w.dead = true
	}
	s.recalled = nil
	s.returned = nil
	return !w.dead
}

// poll implements scope. An idle guest shows that it is ready to return by polling wakeFD.
func (w *worker) poll(p *tape.Poll) (timerDue bool) {
	calls := &w.own.run.calls
	if w.phase != phaseIdle || !slices.Contains(p.Calls, &w.idle.wake.Exchange) {
		return calls.poll(p)
	}
	calls.collectAnswers()
	var due <-chan time.Time
	if p.After > 0 {
		due = time.After(p.After)
	}
	for {
		w.renewIfDue()
		recalled := w.idle.recalled
		var askAgain <-chan time.Time
		if w.idle.stopping || w.idle.isRecalled() {
			w.idle.wake.Done = w.idle.wake.Done || w.mayReturn(p)
			recalled = nil // this channel is already closed, or nil
			if !w.idle.wake.Done {
				askAgain = time.After(shortWait)
			}
		}
		if p.Ready() || p.After == 0 {
			return !p.Ready()
		}
		w.own.run.processor.pause()
		w.own.run.processor.leaveTurns(true)
		w.idle.cpu.Charge(time.Now(), w.reportCPU()) // throttle makes the pause that follows from this
		calls.announceWait()
		select {
		case x := <-calls.answered:
			x.Done = true
		case <-due:
			timerDue = true
		case <-recalled:
		case <-askAgain:
		case <-w.ctx.Done():
		}
		w.own.run.watchdog.resume()
		if timerDue {
			w.renewIfDue()
			return true
		}
	}
}

func (w *worker) renewIfDue() {
	if time.Since(w.renewedAt) > renewEvery {
		w.renewLimits()
		w.sends.Refill()
	}
}

// mayReturn reports whether wakeFD should become readable now. The host already wants the guest to return.
func (w *worker) mayReturn(p *tape.Poll) bool {
	if w.idle.recalledAt.IsZero() {
		w.idle.recalledAt = time.Now()
	}
	if w.idle.stopping {
		return w.describeRound(p).IsOver()
	}
	return !w.inConversation() || time.Since(w.idle.recalledAt) > transactionTime
}

// inConversation reports whether a session is in the middle of work that takes several calls, such as a transaction.
func (w *worker) inConversation() bool {
	return slices.ContainsFunc(w.own.run.calls.sessions, func(s session) bool {
		c, ok := s.Session.(capability.Conversation)
		return ok && c.Midway(w.idle.stopping)
	})
}

// throttle implements scope. It charges an idle guest for its processor time, and pauses a guest that is over its share.
func (w *worker) throttle() {
	s := &w.idle
	if s.recalled == nil { // the guest is starting, serving a message or stopping
		return
	}
	now := time.Now()
	computed := w.reportCPU()
	pause := s.cpu.Charge(now, computed)
	if pause < shortWait {
		return
	}
	if s.isRecalled() { // a message is waiting, and the patience of recall bounds how long the guest still computes
		s.cpu.Waive(pause)
		return
	}
	w.m.report.warnOnce("background work is slowed down, because it needs over a tenth of a processor between messages")
	w.own.run.processor.pause()
	select {
	case <-time.After(pause):
	case <-s.recalled:
	}
	w.own.run.processor.resume()
}

// reportCPU reports the processor time that was measured between messages since its last call, and returns that time.
func (w *worker) reportCPU() time.Duration {
	used := w.own.run.ownProcessor.take()
	w.m.reportCPU(used)
	return used
}
