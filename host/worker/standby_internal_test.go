package worker

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/limit"
	"github.com/guesthand/guesthand/host/plugindir"
)

func TestScheduleSpreadsReturns(t *testing.T) {
	var s schedule
	now := time.Now()
	last := time.Duration(0)
	for i := range 1000 {
		d := s.next(now, time.Second, longestRest, 100)
		if want := time.Second + time.Duration(i)*10*time.Millisecond; d < want || d > want+returnStep {
			t.Fatalf("message %d returns after %s, want %s", i, d, want)
		}
		if d < last {
			t.Fatalf("message %d returns before the one put back before it", i)
		}
		last = d
	}
	for range 100_000 {
		if d := s.next(now, time.Second, longestRest, 100); d > longestRest+returnStep {
			t.Fatalf("a message rests for %s", d)
		}
	}
}

// Large messages of many full handlers do not fill the memory while they wait beside the slots.
func TestBytesBesideTheSlotsAreBoundedForAllJobs(t *testing.T) {
	var all gates
	one, other := all.of(&config.Handler{Job: "one", Concurrency: 8}), all.of(&config.Handler{Job: "other", Concurrency: 8})
	one.standby.Add(1)
	one.standbyBytes.Add(maxStandbyBytes)
	if now := time.Now(); !one.standbyFull(1, now) || other.standbyFull(1, now) {
		t.Error("a job has more than one message beside the slots, or none")
	}
	other.standby.Add(1)
	if !other.standbyFull(1, time.Now()) {
		t.Error("another job has as much again")
	}
}

// If all slots are busy when the turn of a message comes, its handler's rate does not count that.
func TestUnusedTurnDoesNotCountAgainstTheRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDesk(func(context.Context, drivers.Settlement) error { return nil })
		w := New(Options{Config: func() *config.Config { return &config.Config{} }})
		q := &queue{worker: w, leases: d.l, settle: d.settler}
		g := w.gates.of(&config.Handler{Job: "job", Rate: config.Rate{N: 1, Per: time.Hour}})
		message := &d.l.add([]*drivers.Delivery{{ID: "message", Received: time.Now()}})[0]
		a := &attempt{q: q, d: message, job: "job", gate: g}
		if !a.waitOnStandby(t.Context(), false) {
			t.Fatal("the message does not wait on standby")
		}
		q.standby.Wait()
		d.close()
		if err, ended := d.ended["message"]; err != nil || !ended {
			t.Errorf("the message was not put back: %v", err)
		}
		if _, ok := g.tryEnter(time.Now()); !ok {
			t.Error("the handler must wait an hour for its next run")
		}
	})
}

// A run that pauses its handler leaves the rate to the runs after the pause.
func TestPauseDoesNotCountAgainstTheRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var all gates
		g := all.of(&config.Handler{Job: "job", Concurrency: 1, Rate: config.Rate{N: 2, Per: time.Second}})
		first, _ := g.tryEnter(time.Now())
		go func() {
			if _, ok := g.enter(t.Context()); ok {
				t.Error("a run starts during the pause")
			}
		}()
		synctest.Wait()
		g.pause(epoch.Add(time.Hour)) // the bubble's clock is far behind
		first.leave()
		synctest.Wait()
		all.resume("job")
		if _, ok := g.tryEnter(time.Now()); !ok {
			t.Error("no run can start after the pause")
		}
	})
}

// Messages that wait to be put back do not hold up the line of their group. If they wait for long, no more join them.
func TestWaitingToBePutBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := new(gates).of(&config.Handler{Job: "job"})
		limiter := limit.New(limit.Options{})
		claim := func() *limit.Claim {
			return limiter.Claim("job", []limit.Limit{{Running: 1}}, &drivers.Delivery{}, nil)
		}
		putBack := func(n int) {
			for range n {
				a := &attempt{gate: g, d: &delivery{claim: claim()}}
				a.d.claim.Wait(t.Context(), 0)
				go a.awaitPutBack(t.Context(), passing)
				synctest.Wait()
				if n := claim().Group(0).Waiting; n > 0 {
					t.Fatalf("%d messages keep their place in the line", n)
				}
			}
		}
		putBack(g.putBackRate.Burst() + returning/10)
		if g.putBacksLag(time.Now()) {
			t.Error("put-backs lag after a tenth of a second")
		}
		putBack(returning)
		if !g.putBacksLag(time.Now()) {
			t.Error("put-backs do not lag after a second")
		}
	})
}

// While put-backs lag, a message waits for its handler instead of joining them.
func TestRunInsteadOfLatePutBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &config.Config{Queues: map[string]config.Queue{"q": {Concurrency: 1000}}}
		pauses, err := OpenPauses(t.TempDir() + "/pauses.json")
		if err != nil {
			t.Fatal(err)
		}
		q := &queue{worker: New(Options{Pauses: pauses, Config: func() *config.Config { return c }}), name: "q"}
		p := new(plugindir.Plugin)
		*p.Handler() = config.Handler{Job: "job", Concurrency: 1}
		g := q.worker.gates.of(p.Handler())
		running, _ := g.tryEnter(time.Now())
		g.standby.Store(maxStandby)
		for range 2 * passing {
			g.putBackRate.Reserve()
		}
		time.AfterFunc(slotWait/2, running.leave)
		a := &attempt{q: q, job: "job", plugin: p, d: &delivery{Delivery: &drivers.Delivery{}}}
		if _, got := a.admit(t.Context(), time.Now(), nil); got != admitted {
			t.Errorf("progress %d, want admitted", got)
		}
	})
}
