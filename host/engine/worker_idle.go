package engine

import (
	"slices"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/capability"
	"github.com/guesthand/guesthand/host/internal/durable/tape"
	"github.com/guesthand/guesthand/host/logkey"
)

const (
	// bellID is a descriptor of each worker. It becomes readable when the guest should return from an idle phase.
	bellID = fdStderr + 1
	// midwayTime is how long a message waits for background work that is in the middle of a transaction.
	midwayTime = time.Second
	// renewEvery is for how much idle time the limits of one run count.
	renewEvery = time.Minute
	// Between messages a guest may compute for one part in idleShare of the time, and save up to idleBurst.
	idleShare = 10
	idleBurst = time.Second

	forever = 100 * 365 * 24 * time.Hour
)

var bellOp = &capability.Op{Effect: capability.Relays}

// idling is the part of a worker that belongs to its idle phases.
type idling struct {
	// These two are nil unless the worker rests between messages.
	wanted chan struct{} // closed by claim
	rested chan struct{} // closed when the guest has returned

	patience time.Duration // of the latest claim
	bell     exchange
	since    time.Time // when the host has begun to want the guest back; zero before that
	stopping bool
	renewed  time.Time
	lastCall time.Time // when the guest has last got an answer, while it stops

	paidUntil time.Time // when the guest will have earned the time that it has computed
	computes  time.Time // since when it has not been charged
}

// rest lets the guest do its background work, until claim.
func (w *worker) rest() {
	if w.rested != nil {
		return
	}
	w.reserve()
	w.inst.memory.begin(w.m.engine)
	w.own.run.instance = w.inst
	w.wanted, w.rested = make(chan struct{}), make(chan struct{})
	go func(rested chan struct{}) {
		defer close(rested)
		w.idle(time.Time{}, time.Now().Add(forever))
		if w.dead { // its connections and locks must not wait for the next message
			w.release()
		}
	}(w.rested)
}

// reserve makes the budget count what the instance has now. One that rests does that itself.
func (w *worker) reserve() {
	if w.rested != nil {
		return
	}
	w.inst.memory.mu.Lock()
	defer w.inst.memory.mu.Unlock()
	w.m.engine.correct(w.inst)
	w.m.learn(w.inst.memory.reserved)
}

func (w *worker) idle(wantedSince, deadline time.Time) {
	w.bell.Op, w.bell.Done = bellOp, false
	w.since = wantedSince
	w.computes = time.Now()
	w.background(phaseIdle, deadline)
}

// claim ends a rest, and reports whether the worker is alive. A guest that does not return in time is ended. If giveUp is
// closed first, the worker goes on resting, and only another claim may follow.
func (w *worker) claim(patience time.Duration, giveUp <-chan struct{}) bool {
	if w.rested == nil {
		return !w.dead
	}
	if !w.isWanted() {
		close(w.wanted)
	}
	select {
	case <-w.rested:
	case <-giveUp:
		return false
	case <-time.After(patience):
		w.patience = patience
		w.own.Stop(abi.Cancelled)
		w.cancel()
		<-w.rested
		w.dead = true
	}
	w.wanted, w.rested = nil, nil
	return !w.dead
}

func (w *worker) isWanted() bool {
	select {
	case <-w.wanted:
		return true
	default:
		return false
	}
}

// awaitsBell reports whether a poll is that of an idle guest which is ready to return.
func (w *worker) awaitsBell(p *tape.Poll) bool {
	return w.phase == phaseIdle && slices.Contains(p.Calls, &w.bell.Exchange)
}

func (w *worker) renewIfDue() {
	if time.Since(w.renewed) > renewEvery {
		w.renew()
		w.earn(w.m.cfg.Home.SendTotal)
	}
}

// poll is Call.poll for such a guest.
func (w *worker) poll(p *tape.Poll) (due bool) {
	var clock <-chan time.Time
	if p.After > 0 {
		clock = time.After(p.After)
	}
	for {
		w.renewIfDue()
		wanted := w.wanted
		var again <-chan time.Time
		if w.stopping || w.isWanted() {
			if w.bell.Done = w.bell.Done || w.mayReturn(p); !w.bell.Done {
				wanted, again = nil, time.After(shortWait)
			}
		}
		if p.Ready() || p.After == 0 {
			return !p.Ready()
		}
		w.own.waits()
		select {
		case x := <-w.own.run.answered:
			x.Done = true
		case <-clock:
			due = true
		case <-wanted:
		case <-again:
		case <-w.ctx.Done():
		}
		if w.own.resume(); due {
			w.renewIfDue()
			return true
		}
	}
}

// mayReturn decides about the bell, once the host wants the guest back.
func (w *worker) mayReturn(p *tape.Poll) bool {
	if w.since.IsZero() {
		w.since = time.Now()
	}
	if w.stopping {
		return w.isQuiet(p)
	}
	return !w.midway() || time.Since(w.since) > midwayTime
}

func (w *worker) midway() bool {
	return slices.ContainsFunc(w.own.run.sessions, func(s session) bool {
		c, ok := s.Session.(capability.Conversation)
		return ok && c.Midway(w.stopping)
	})
}

// throttle charges a resting guest for what it has computed, and makes it wait if that is over its share.
func (w *worker) throttle() {
	if w.wanted == nil {
		return
	}
	now := time.Now()
	if w.paidUntil.Before(now) {
		w.paidUntil = now
	}
	w.paidUntil = w.paidUntil.Add(idleShare * now.Sub(w.computes))
	w.computes = now
	debt := w.paidUntil.Sub(now) - idleShare*idleBurst
	if debt < shortWait {
		return
	}
	if w.isWanted() { // the patience of claim bounds this time
		w.paidUntil = w.paidUntil.Add(-debt)
		return
	}
	w.m.throttleWarning.Do(func() {
		w.m.engine.logger.Warn("background work is slowed down, because it needs over a tenth of a processor between messages",
			logkey.Job, w.m.cfg.Job)
	})
	select {
	case <-time.After(debt):
	case <-w.wanted:
	}
	w.computes = time.Now()
}
