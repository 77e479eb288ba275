package engine

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/budget"
)

// share is a hundredth of the memory in these tests. It is so large that the process's own memory does not matter.
const share = 1 << 40

// needing returns modules without code whose runs need so many shares each. They have one engine.
func needing(shares ...uint64) (all []*Module) {
	e := &Engine{budget: budget.New(100*share+share/2, slog.New(slog.DiscardHandler))}
	e.gate = &memoryGate{budget: e.budget, closeIdle: e.closeIdle, freed: make(chan struct{})}
	for _, n := range shares {
		m := newModule(e, Config{}, nil, ModuleInfo{})
		m.memory.recordUsage(n * share)
		all = append(all, m)
	}
	return all
}

// holdRoom reserves memory as a run does, and gives it back after d. It returns how much it got.
func holdRoom(m *Module, c *Call, d time.Duration) uint64 {
	reserved, _ := m.memory.reserve(&c.stop)
	if reserved > 0 {
		time.Sleep(d)
		m.engine.budget.GiveBack(reserved)
		m.engine.gate.wakeOne()
	}
	return reserved
}

// A run that needs much memory gets all of it, although small runs keep the host at its limit.
func TestLargeRunGetsItsTurn(t *testing.T) {
	for _, slots := range []int{90, 1000} { // of 1000, most wait in line themselves
		synctest.Test(t, func(t *testing.T) {
			modules := needing(1, 80)
			var over atomic.Bool
			var wg sync.WaitGroup
			for i := range slots {
				wg.Go(func() {
					for !over.Load() {
						holdRoom(modules[0], new(Call), time.Duration(1+i%30)*100*time.Millisecond)
					}
				})
			}
			time.Sleep(time.Second)
			var c Call
			giveUp := time.AfterFunc(10*time.Second, func() { c.Stop(abi.Cancelled) })
			defer giveUp.Stop()
			if got := holdRoom(modules[1], &c, 0); got != 80*share {
				t.Errorf("beside %d small runs, it got %d shares, want 80", slots, got/share)
			}
			over.Store(true)
			wg.Wait()
		})
	}
}

// A thousand runs wait for memory, and some of them become overdue. The memory stays in use all the same.
func TestManyWaitForMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const runs, each = 1000, 3 * time.Second
		modules := needing(1, 1, 1, 1)
		start := time.Now()
		var wg sync.WaitGroup
		for i := range runs {
			wg.Go(func() {
				time.Sleep(time.Duration(i/100) * each / 2)
				holdRoom(modules[i%len(modules)], new(Call), each)
			})
		}
		wg.Wait()
		if took, best := time.Since(start), runs/100*each; took > best+best/20 {
			t.Errorf("took %s, want about %s", took, best)
		}
	})
}

// A run that gives way ends when it or the host is stopped, and goes on when the overdue run has left.
func TestGivingWayEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		modules := needing(1, 80)
		e := modules[0].engine
		Occupy(e, 90*share)
		var large, stopped, drained, patient Call
		got := make(chan uint64, 4)
		go func() { got <- holdRoom(modules[1], &large, 0) }()
		time.Sleep(1500 * time.Millisecond)
		for _, c := range []*Call{&stopped, &drained, &patient} {
			go func() { got <- holdRoom(modules[0], c, 0) }()
		}
		time.Sleep(time.Second)
		if len(got) != 0 || Waiting(e) != 1 {
			t.Errorf("%d runs have ended and %d wait, want 0 and 1", len(got), Waiting(e))
		}
		stopped.Stop(abi.Cancelled)
		drained.SetDrainEnd(time.Now().Add(time.Hour))
		if <-got+<-got != 0 || stopped.stop.Cause() != abi.Cancelled || drained.stop.Cause() != abi.Interrupted {
			t.Errorf("the runs ended with %q and %q", stopped.stop.Cause(), drained.stop.Cause())
		}
		large.Stop(abi.Cancelled)
		if sum := <-got + <-got; sum != share {
			t.Errorf("the last two runs got %d bytes, want one share", sum)
		}
	})
}
