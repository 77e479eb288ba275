package engine

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/background"
	"github.com/guesthand/guesthand/host/internal/sandbox/tape"
)

// workerSession is a session that counts what a worker tells it.
type workerSession struct {
	capability.Session
	midway, midwayAtStop bool
	spoiled              string
	renewed, waits       int
	answered             int
	ends                 []abi.End
}

func (s *workerSession) Renew()                        { s.renewed++ }
func (s *workerSession) Waits()                        { s.waits++ }
func (s *workerSession) Settle(*abi.End) string        { return s.spoiled }
func (s *workerSession) Answered(*capability.Exchange) { s.answered++ }
func (s *workerSession) Midway(stopping bool) bool     { return s.midway || (stopping && s.midwayAtStop) }

func (s *workerSession) Ends(end *abi.End) bool {
	s.ends = append(s.ends, *end)
	return true
}

type workerSeat struct {
	Seat
	left int
}

func (s *workerSeat) Leave() { s.left++ }

// workerRig is a worker instance that has started, and has not begun its background work. The clock is fake.
type workerRig struct {
	*moduleRig
	w       *worker
	session *workerSession
}

func withWorkerRig(t *testing.T, cfg Config, test func(t *testing.T, r workerRig)) {
	synctest.Test(t, func(t *testing.T) {
		cfg.Instances = Worker
		r := workerRig{moduleRig: newModuleRig(t, "worker", cfg), session: new(workerSession)}
		r.w = r.instance().lifecycle.(*worker)
		r.w.own.run.calls.sessions = []session{{new(capability.Kind), r.session}}
		defer r.w.free()
		r.wantLog("start 0")
		test(t, r)
	})
}

func TestWorkerAfterItsStart(t *testing.T) {
	seat := new(workerSeat)
	home := Home{Seat: func() Seat { return seat }, Bucket: struct{ drivers.Bucket }{}, Observer: struct{ Observer }{}}
	withWorkerRig(t, Config{Home: home}, func(t *testing.T, r workerRig) {
		w := r.w
		run := w.capabilityRun().(capability.Worker)
		checktest.Equal(t, "OwnSeat()", run.OwnSeat() == Seat(seat), true)
		checktest.Equal(t, "Kept()", run.Kept(new(capability.Kind)), nil)
		checktest.Equal(t, "the Input", w.own.Input, Input{Bucket: home.Bucket, Observer: home.Observer})
		checktest.Equal(t, "the latest id", w.own.run.calls.lastID, wakeFD)
		checktest.Equal(t, "whether calls know the memory", w.own.run.calls.memory == w.inst.memory, true)
		checktest.Equal(t, "whether the watchdog knows the function", w.own.run.function == w.entry, true)
		checktest.Equal(t, "starting", w.own.run.starting, true)
		checktest.Equal(t, "the reserved memory", r.engine.budget.Reserved(), baseCost+pageSize)
		checktest.Equal(t, "the estimate", Need(r.Module), baseCost+pageSize)
		checktest.Equal(t, "descriptor(4)", w.descriptor(wakeFD+1), nil)
		_, known := w.attribute([]byte("id"))
		checktest.Equal(t, "whether the worker answers the attribute id", known, false)
		time.Sleep(time.Hour)
		checktest.Equal(t, "the context after the start's deadline", w.ctx.Err(), nil)
	})
}

func TestWorkerCleansUpAFailedStart(t *testing.T) {
	for _, tc := range []struct {
		name, guest   string
		cfg           Config
		startedBefore bool
		stop          abi.Cause
		cause         abi.Cause
		why           interruption
		seats         int
	}{
		{name: "an origin", guest: "worker", cfg: Config{Origin: NewOrigin()}, cause: abi.Load},
		{name: "a trap", guest: "init_trap", cause: abi.Load, seats: 1},
		{name: "a timeout", guest: "init_sleep", cause: abi.Timeout, seats: 1},
		{name: "a later timeout", guest: "init_sleep", startedBefore: true, cause: abi.Interrupted, why: byShortage, seats: 1},
		{name: "a stop", guest: "init_sleep", startedBefore: true, stop: abi.LeaseLost, cause: abi.LeaseLost, why: byStop, seats: 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			seat := new(workerSeat)
			tc.cfg.Instances = Worker
			tc.cfg.StartTimeout = 2 * time.Millisecond
			tc.cfg.Home.Seat = func() Seat { return seat }
			r := newModuleRig(t, tc.guest, tc.cfg)
			if tc.startedBefore {
				r.report.info.Start = new(StartInfo)
			}
			c := r.call(Input{})
			c.run.watchdog.begin(time.Now(), tc.cfg.StartTimeout)
			if tc.stop != "" {
				time.AfterFunc(time.Millisecond, func() { c.Stop(tc.stop) })
			}
			w := newInstance(r.Module).lifecycle.(*worker)
			w.own.run.attributes.unset = []string{"KEY"}
			end, ok := w.Start(c)
			checktest.Equal(t, tc.name+": ok", ok, false)
			checktest.Equal(t, tc.name+": the cause", end.Cause, tc.cause)
			checktest.Equal(t, tc.name+": the interruption", c.run.ending.interruption, tc.why)
			checktest.Equal(t, tc.name+": finished", rigFinished(c), true)
			checktest.Equal(t, tc.name+": the seats left", seat.left, tc.seats)
			checktest.Equal(t, tc.name+": the unset variables", len(c.run.attributes.unset), tc.seats)
			checktest.Equal(t, tc.name+": the module", w.inst.mod, nil)
		})
	}
}

func TestWorkerSideOfACall(t *testing.T) {
	withWorkerRig(t, Config{}, func(t *testing.T, r workerRig) {
		run := r.w.capabilityRun().(capability.Worker)
		checktest.Equal(t, "Side() without a message", run.Side(), capability.InBackground)
		r.w.setMessage(new(Call), Input{})
		for _, side := range []capability.Side{capability.InBackground, capability.ForMessage} {
			checktest.Equal(t, "setSide()", r.w.setSide(side), true)
			checktest.Equal(t, "Side()", run.Side(), side)
			checktest.Equal(t, "whether the next call is background work", r.w.own.run.refusals.next.background, side == capability.InBackground)
		}
		r.w.enter(phaseMessage)
		checktest.Equal(t, "Side() in a new phase", run.Side(), capability.UnknownSide)
	})
}

func TestWorkerPhaseRenewsTheLimits(t *testing.T) {
	withWorkerRig(t, Config{Log: 1000}, func(t *testing.T, r workerRig) {
		own := &r.w.own.run
		own.refusals.warnedBackground = true
		own.refusals.strict = true
		own.output.stateSet = true
		own.log.Stdout([]byte("half a line"))
		time.Sleep(time.Minute)
		r.w.enter(phaseIdle)
		r.wantLog("half a line")
		checktest.Equal(t, "the log's tail", own.log.Tail(""), "")
		checktest.Equal(t, "the log's budget", own.log.Left(), 1000)
		checktest.Equal(t, "starting, warned, strict, stateSet",
			[]bool{own.starting, own.refusals.warnedBackground, own.refusals.strict, own.output.stateSet}, make([]bool, 4))
		checktest.Equal(t, "the age of the limits", time.Since(r.w.renewedAt), 0)
		checktest.Equal(t, "the calls of Renew", r.session.renewed, 1)
	})
}

func TestWorkerHandsAMessageBack(t *testing.T) {
	withWorkerRig(t, Config{Log: 1000}, func(t *testing.T, r workerRig) {
		w := r.w
		logger := slog.New(r.log)
		c, _ := r.serve(w.inst, Input{ID: "1", Payload: []byte("  "), Logger: logger, StandIn: everyGrant{}})
		checktest.Equal(t, "finished", rigFinished(c), true)
		checktest.Equal(t, "the Input after the message", w.own.Input, Input{Logger: logger, StandIn: everyGrant{}})
		checktest.Equal(t, "message()", w.message(), nil)
		time.Sleep(time.Hour)
		checktest.Equal(t, "the context after the message's deadline", w.ctx.Err(), nil)

		w.own.run.log.Write(slog.LevelInfo, []byte("a line"))
		w.own.run.ending.interruption = byShortage
		c = r.call(Input{})
		w.handBack(c)
		checktest.Equal(t, "whether the message has the line", strings.Contains(c.run.log.Tail(""), "a line"), true)
		checktest.Equal(t, "the worker's log", w.own.run.log.Tail(""), "")
		checktest.Equal(t, "the budgets of both logs", []int{c.run.log.Left(), w.own.run.log.Left()}, []int{1000, 1000})
		checktest.Equal(t, "the interruption", c.run.ending.interruption, byShortage)

		c = r.call(Input{})
		c.Stop(abi.LeaseLost)
		var end abi.End
		w.Serve(c, &end)
		checktest.Equal(t, "the cause of a stopped message", end.Cause, abi.LeaseLost)
		checktest.Equal(t, "the runs", w.inst.runs, 1)

		r.session.spoiled = "a lock is held"
		r.serve(w.inst, Input{})
		ok, why := w.Reusable(nil)
		checktest.Equal(t, "Reusable() of a spoiled worker", []any{ok, why}, []any{false, "a lock is held"})
	})
}

func TestWorkerIsDeadAfterAPanicOrACancel(t *testing.T) {
	withWorkerRig(t, Config{}, func(t *testing.T, r workerRig) {
		r.w.cancel()
		r.serve(r.w.inst, Input{})
		checktest.Equal(t, "dead after the end of the context", r.w.dead, true)
		r.wantLog("a worker instance was lost")
		checktest.Equal(t, "the troubles", len(r.Troubles()), 1)
		checktest.Equal(t, "Acquire()", r.w.Acquire(t.Context()), false)

		r.w.dead = false
		r.w.inst.entry = nil
		func() {
			defer func() { checktest.Equal(t, "whether Serve has panicked", recover() != nil, true) }()
			r.serve(r.w.inst, Input{})
		}()
		checktest.Equal(t, "dead after a panic in a message", r.w.dead, true)

		r.w.dead = false
		r.w.entry = nil
		r.w.runWithoutMessage(phaseStop, time.Now().Add(time.Second))
		checktest.Equal(t, "dead after a panic in the background", r.w.dead, true)
		r.wantLog("background work panicked job=rig panic=")
	})
}

func TestWorkerMayGrowToSevenEighths(t *testing.T) {
	withWorkerRig(t, Config{Memory: 9 * pageSize}, func(t *testing.T, r workerRig) {
		for external, want := range map[uint64]bool{7 * pageSize: true, 7*pageSize + 1: false} {
			r.w.inst.memory.external = external
			ok, _ := r.w.Reusable(nil)
			checktest.Equal(t, "Reusable()", ok, want)
		}
	})
}

func TestWorkerBetweenMessages(t *testing.T) {
	withWorkerRig(t, Config{Timeout: time.Second}, func(t *testing.T, r workerRig) {
		w := r.w
		checktest.Equal(t, "Acquire() before any background work", w.Acquire(t.Context()), true)
		checktest.Equal(t, "Recycle(false)", w.Recycle(false), false)
		w.inst.memory.overLimit = true
		w.inst.memory.external = 100
		w.own.run.log.Stdout([]byte("half a line"))
		checktest.Equal(t, "Recycle(true), twice", []bool{w.Recycle(true), w.Recycle(true)}, []bool{true, true})
		synctest.Wait()
		r.wantLog("half a line", "idle 0")
		checktest.Equal(t, "Acquire()", w.Acquire(t.Context()), true)
		checktest.Equal(t, "the reserved memory", r.engine.budget.Reserved(), baseCost+pageSize+100)
		checktest.Equal(t, "overLimit", w.inst.memory.overLimit, false)
		checktest.Equal(t, "whether the watchdog knows the instance", w.own.run.instance == w.inst, true)
		checktest.Equal(t, "whether both channels are nil", w.idle.recalled == nil && w.idle.returned == nil, true)
		checktest.Equal(t, "the operation of wakeFD", w.descriptor(wakeFD).Op, wakeOp)

		r.serve(w.inst, Input{Payload: []byte("d")})
		w.Recycle(true)
		gone, cancel := context.WithCancel(t.Context())
		cancel()
		checktest.Equal(t, "Acquire() of a stopped run", w.Acquire(gone), false)
		checktest.Equal(t, "Acquire() of a guest that never returns", w.Acquire(t.Context()), false)
		checktest.Equal(t, "the module of a dead guest", w.inst.mod, nil)
	})
}

func TestWorkerPoll(t *testing.T) {
	withWorkerRig(t, Config{Home: Home{SendTotal: 1}}, func(t *testing.T, r workerRig) {
		w := r.w
		calls := &w.own.run.calls
		calls.answered = make(chan *exchange, 1)
		x := new(exchange)
		poll := func(what string, after time.Duration, wantDue bool, wantTook time.Duration) {
			t.Helper()
			x.Done = false
			w.idle.wake.Done = false
			w.idle.recalledAt = time.Time{}
			w.own.stop.MoveDeadline(time.Now().Add(time.Hour))
			began := time.Now()
			due := w.poll(&tape.Poll{Calls: []*tape.Exchange{&w.idle.wake.Exchange, &x.Exchange}, After: after})
			checktest.Equal(t, what+": poll() and its duration", []any{due, time.Since(began)}, []any{wantDue, wantTook})
		}
		w.idle.recalled = make(chan struct{})
		w.enter(phaseIdle)
		poll("a timer that is due", 0, true, 0)
		checktest.Equal(t, "the announced waits", r.session.waits, 0)
		poll("a timer", time.Second, true, time.Second)
		checktest.Equal(t, "the announced waits", r.session.waits, 1)
		calls.answered <- x
		poll("an answer that has come", 0, false, 0)
		time.AfterFunc(time.Second, func() { calls.answered <- x })
		poll("an answer that comes", time.Minute, false, time.Second)

		checktest.Equal(t, "the renewals within a minute", r.session.renewed, 1)
		rigMust(t, w.sends.Spend(new(drivers.Message)))
		poll("a long timer", time.Minute, true, time.Minute)
		checktest.Equal(t, "the renewals after a timer", r.session.renewed, 2)
		checktest.Equal(t, "Spend() after a renewal", w.sends.Spend(new(drivers.Message)), nil)
		time.Sleep(renewEvery + 1)
		poll("a busy guest", 0, true, 0)
		checktest.Equal(t, "the renewals of a guest that never waits", r.session.renewed, 3)

		r.session.midwayAtStop = true
		recalled := w.idle.recalled
		time.AfterFunc(time.Second, func() { close(recalled) })
		poll("a recall", time.Minute, false, time.Second)
		r.session.midway = true
		r.session.waits = 0
		poll("a recall in a transaction", time.Minute, false, transactionTime+shortWait)
		checktest.Equal(t, "the announced waits in a transaction", r.session.waits, int(transactionTime/shortWait)+1)
		r.session.midway = false
		w.idle.stopping = true
		poll("a stop in a conversation", time.Minute, false, 2*time.Second+shortWait)
		w.enter(phaseMessage)
		poll("a poll during a message", time.Minute, true, time.Minute)
	})
}

func TestWorkerIsChargedOnce(t *testing.T) {
	withWorkerRig(t, Config{}, func(t *testing.T, r workerRig) {
		r.w.idle.recalled = make(chan struct{})
		for i, tc := range []struct{ computes, pause time.Duration }{{time.Second, 0}, {0, 0}, {time.Second, 9 * time.Second}, {0, 0}} {
			time.Sleep(tc.computes)
			r.w.own.run.processor.taken -= tc.computes
			began := time.Now()
			r.w.throttle()
			if got := time.Since(began); got != tc.pause {
				t.Errorf("call %d of throttle() pauses for %s, want %s", i, got, tc.pause)
			}
		}
	})
}

func TestWorkerSendNow(t *testing.T) {
	withWorkerRig(t, Config{Timeout: time.Second, Home: Home{SendTotal: 1}}, func(t *testing.T, r workerRig) {
		run := r.w.capabilityRun().(capability.Worker)
		checktest.Equal(t, "whether SendNow() without a broker is unavailable", errors.Is(run.SendNow(t.Context(), Send{}), capability.ErrUnavailable), true)
		r.cfg.Home.Send = func(ctx context.Context, _ Send) error {
			<-ctx.Done()
			return ctx.Err()
		}
		checktest.Equal(t, "SendNow() to a silent broker", run.SendNow(t.Context(), Send{}), context.DeadlineExceeded)
		checktest.Equal(t, "whether SendNow() beyond the budget is too large", errors.Is(run.SendNow(t.Context(), Send{}), capability.ErrTooLarge), true)
	})
}

func TestWorkerDescribesARound(t *testing.T) {
	withWorkerRig(t, Config{}, func(t *testing.T, r workerRig) {
		calls := &r.w.own.run.calls
		r.w.idle.recalledAt = time.Now().Add(-time.Second)
		calls.lastAnswer = time.Now().Add(-time.Minute)
		for _, tc := range []struct{ done, piecewise, reading bool }{{false, false, true}, {true, false, false}, {false, true, false}} {
			x := new(exchange)
			x.Done = tc.done
			x.Op = &capability.Op{Piecewise: tc.piecewise, Effect: capability.Relays}
			calls.open = []*exchange{x}
			checktest.Equal(t, "describeRound()", r.w.describeRound(&tape.Poll{Stream: true, After: time.Hour}),
				background.Round{Took: time.Second, SinceAnswer: time.Minute, NextTimer: time.Hour, Runnable: true, Reading: tc.reading})
		}
		calls.open = nil
	})
}

func TestWorkerCloseFreesEverything(t *testing.T) {
	withWorkerRig(t, Config{}, func(t *testing.T, r workerRig) {
		w := r.w
		x := &exchange{session: r.session}
		x.Done = true
		x.Op = wakeOp
		w.own.run.calls.open = []*exchange{x}
		w.seat = struct{ Seat }{} // its Leave panics
		woken := rigWaiter(r.engine.gate)
		r.pool.addUser()
		w.Close()
		r.pool.leave(nil, false)
		r.Close()
		AwaitRelease(r.Module)
		w.seat = nil
		r.wantLog("idle 0", "idle 3600000", "idle 3610000", "stop 3610000", "idle 3610000", "background work panicked")
		checktest.Equal(t, "how far the guest's clock is ahead", -time.Duration(w.own.run.recording.clockBehind), longJump+shortJump)
		checktest.Equal(t, "the ends of the session", r.session.ends, []abi.End{{Cause: abi.Returned, Outcome: abi.Outcome{Kind: abi.Success}}})
		checktest.Equal(t, "the open calls and sessions", len(w.own.run.calls.open)+len(w.own.run.calls.sessions), 0)
		checktest.Equal(t, "the context", w.ctx.Err(), context.Canceled)
		checktest.Equal(t, "the module", w.inst.mod, nil)
		checktest.Equal(t, "whether a waiting run was woken", woken(), true)
		w.dead = false
		w.free()
		checktest.Equal(t, "dead after free()", w.dead, true)
	})
}
