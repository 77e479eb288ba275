package admit

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/store/limit"
)

func TestScheduleSpreadsReturns(t *testing.T) {
	var s schedule
	now := time.Now()
	last := time.Duration(0)
	for i := range 1000 {
		d := s.next(now, time.Second, maxPutBack, 100)
		if want := time.Second + time.Duration(i)*10*time.Millisecond; d < want || d > want+returnStep {
			t.Fatalf("message %d returns after %s, want %s", i, d, want)
		}
		if d < last {
			t.Fatalf("message %d returns before the one put back before it", i)
		}
		last = d
	}
	for range 100_000 {
		if d := s.next(now, time.Second, maxPutBack, 100); d > maxPutBack+returnStep {
			t.Fatalf("a message rests for %s", d)
		}
	}
}

// Large messages of many full handlers do not fill the memory while they wait beside the slots.
func TestBytesBesideTheSlotsAreBoundedForAllJobs(t *testing.T) {
	q := newQueue(NewHost(), config.Queue{})
	held := func(job string, others int64) bool {
		m := &Message{Delivery: &drivers.Delivery{Payload: []byte{0}}, gate: q.host.gates.of(&config.Handler{Job: job, Concurrency: 8})}
		m.gate.pause(time.Now().Add(time.Hour))
		m.gateLevel().standby.Store(others)
		_, w := q.turn(t.Context(), m, time.Now())
		return w.Hold != nil && !w.inSlot
	}
	if !held("one", 1) {
		t.Error("a second message is not held while there is room")
	}
	q.host.bytes.Add(maxHeldBytes)
	if held("one", 1) || !held("other", 0) {
		t.Error("a job has more than one message beside the slots, or none")
	}
	if held("other", 1) {
		t.Error("another job has as much again")
	}
}

// If all slots are busy when the turn of a message comes, its handler's rate does not count that.
func TestUnusedTurnDoesNotCountAgainstTheRate(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		q := newQueue(NewHost(), config.Queue{})
		q.handler.Rate = config.Rate{N: 1, Per: time.Hour}
		g := q.host.gates.of(&q.handler)
		g.pause(time.Now().Add(slotWait / 2))
		q.receive(nil, "message")
		s := q.NewSlot()
		q.process(t.Context(), s, s.Next())
		if g.levels[drivers.Normal].standby.Load() != 1 {
			t.Fatal("the message does not wait on standby")
		}
		q.Close()
		if _, back := q.back["message"]; !back {
			t.Error("the message was not put back")
		}
		if _, ok := g.tryEnter(time.Now()); !ok {
			t.Error("the handler must wait an hour for its next run")
		}
	})
}

// A run that pauses its handler leaves the rate to the runs after the pause.
func TestPauseDoesNotCountAgainstTheRate(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		h := NewHost()
		g := h.gates.of(&config.Handler{Job: "job", Concurrency: 1, Rate: config.Rate{N: 2, Per: time.Second}})
		first, _ := g.tryEnter(time.Now())
		go func() {
			if _, ok := g.enter(t.Context(), drivers.Normal); ok {
				t.Error("a run starts during the pause")
			}
		}()
		synctest.Wait()
		g.pause(time.Now().Add(time.Hour))
		first.leave(true)
		synctest.Wait()
		h.Resume("job")
		if _, ok := g.tryEnter(time.Now()); !ok {
			t.Error("no run can start after the pause")
		}
	})
}

// Messages that wait to be put back do not hold up the line of their group. If they wait for long, no more join them.
func TestWaitingToBePutBack(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		g := new(gates).of(&config.Handler{Job: "job"})
		limiter := limit.New(limit.Options{})
		claim := func() *limit.Claim {
			return limiter.Claim("job", []limit.Limit{{Running: 1}}, &drivers.Delivery{}, nil)
		}
		putBack := func(n int) {
			for range n {
				m := &Message{gate: g, claim: claim()}
				m.claim.Wait(t.Context(), 0)
				go m.awaitPutBack(t.Context(), passRate)
				synctest.Wait()
				if n := claim().Group(0).Waiting; n > 0 {
					t.Fatalf("%d messages keep their place in the line", n)
				}
			}
		}
		putBack(g.putBackRate.Burst() + returnRate/10)
		if g.putBacksLag(time.Now()) {
			t.Error("put-backs lag after a tenth of a second")
		}
		putBack(returnRate)
		if !g.putBacksLag(time.Now()) {
			t.Error("put-backs do not lag after a second")
		}
	})
}

// While put-backs lag, a message waits for its handler instead of joining them.
func TestRunInsteadOfLatePutBack(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		q := newQueue(NewHost(), config.Queue{Concurrency: 1000})
		q.handler.Concurrency = 1
		g := q.host.gates.of(&q.handler)
		running, _ := g.tryEnter(time.Now())
		g.levels[drivers.Normal].standby.Store(maxHeld)
		for range 2 * passRate {
			g.putBackRate.Reserve()
		}
		time.AfterFunc(slotWait/2, func() { running.leave(true) })
		q.receive(nil, "message")
		s := q.NewSlot()
		q.process(t.Context(), s, s.Next())
		if len(q.ran) != 1 {
			t.Errorf("the message did not run; put back: %v", q.back)
		}
	})
}

// The longest pause that a handler asked for holds until an operator resumes the job.
func TestLongestPauseWins(t *testing.T) {
	h := &Host{gates: gates{m: map[string]*gate{"a": {}, "b": {}}}}
	g := &h.gates
	now := time.Now()
	for _, d := range []time.Duration{time.Minute, time.Hour, time.Second} {
		g.m["a"].pause(now.Add(d))
		g.m["b"].pause(now.Add(d))
	}
	if d := g.m["a"].paused(now); d != time.Hour {
		t.Errorf("paused for %s, want an hour", d)
	}
	h.Resume("a")
	if a, b := g.m["a"].paused(now), g.m["b"].paused(now); a != 0 || b != time.Hour {
		t.Errorf("after a resume of a: a for %s, b for %s", a, b)
	}
}

// The messages on standby must not keep the handler's places while all slots wait for those.
func TestFastHandlerWithConcurrencyWorksOffABacklog(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const backlog = 4 * maxHeld
		q := newQueue(NewHost(), config.Queue{Concurrency: 16})
		q.handler.Concurrency, q.length = 4, 100*time.Microsecond
		q.work(t)
		q.receive(nil, numbered(2*firstRuns)...)
		pass(time.Second)
		q.receive(nil, numbered(backlog)...)
		pass(backlog * q.length / 2)
		q.look(func() {
			// Slots that race for the last places on standby may each put a message back.
			if ran := len(q.ran) - 2*firstRuns; ran+len(q.back) != backlog {
				t.Errorf("in twice the time that they need, %d of %d messages have run, and %d were put back", ran, backlog, len(q.back))
			}
		})
	})
}

func TestFloodOutlastsAFullStandby(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		q := newQueue(NewHost(), config.Queue{Concurrency: 16})
		q.handler.Concurrency = 1
		g := q.host.gates.of(&q.handler)
		g.ended.Store(firstRuns)
		g.length.Store(int64(time.Second / passRate / 2))
		g.tryEnter(time.Now())
		keepsSlot := func(standby int64) bool {
			m := &Message{Delivery: &drivers.Delivery{}, gate: g}
			m.gateLevel().standby.Store(standby)
			_, w := q.turn(t.Context(), m, time.Now())
			return w.inSlot
		}
		before, full, after := keepsSlot(0), keepsSlot(maxHeld), keepsSlot(0)
		pass(slotWait)
		if later := keepsSlot(0); before || !full || !after || later {
			t.Errorf("a message keeps its slot before, at, just after and long after a full standby: %t %t %t %t", before, full, after, later)
		}
	})
}
