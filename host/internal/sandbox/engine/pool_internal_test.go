package engine

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/budget"
)

func TestPoolKeepsOrClosesAnInstance(t *testing.T) {
	standby := new(snapshot)
	for _, tc := range []struct {
		name                  string
		keep, spoiled, closed bool
		snapshot              *snapshot
		idle                  int
	}{
		{name: "kept", keep: true, idle: 1},
		{name: "from the active image", keep: true, snapshot: new(snapshot), idle: 1},
		{name: "from the standby image", keep: true, snapshot: standby},
		{name: "not kept"},
		{name: "not recycled", keep: true, spoiled: true},
		{name: "after close", keep: true, closed: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			m := needing(1)[0]
			p := &m.pool
			released := false
			p.release = func() { released = true }
			m.images.standby.Store(standby)
			woken := rigWaiter(p.gate)
			inst, l := rigInstance()
			inst.snapshot = tc.snapshot
			l.spoiled = tc.spoiled
			l.onClose = func() { checktest.Equal(t, tc.name+": the users while an instance is closed", Running(m), 1) }
			p.enter()
			if tc.closed {
				p.close()
			}
			checktest.Equal(t, tc.name+": woken without an instance", woken(), false)
			p.leave(inst, tc.keep)
			synctest.Wait()
			checktest.Equal(t, tc.name+": idle, closed, users", []int{Idle(m), l.closed, Running(m)}, []int{tc.idle, 1 - tc.idle, 0})
			checktest.Equal(t, tc.name+": woken, released", []bool{woken(), released}, []bool{true, tc.closed})
			trimmer := p.trimmer
			p.close()
			p.closeAllIdle()
			<-p.released
			checktest.Equal(t, tc.name+": idle, closed and users after close", []int{Idle(m), l.closed, Running(m)}, []int{0, 1, 0})
			checktest.Equal(t, tc.name+": whether the trimmer runs after close", trimmer != nil && trimmer.Stop(), false)
		})
	}
}

func TestPoolGivesTheLatestInstanceToWaitersFirst(t *testing.T) {
	p := &needing(1)[0].pool
	first, _ := rigInstance()
	second, _ := rigInstance()
	checktest.Equal(t, "hasOnlyCaller() without users", p.hasOnlyCaller(), false)
	all := []*instance{first, second}
	p.idle = all
	p.gate.waiting.Store(1)
	inst, open := p.enter()
	checktest.Equal(t, "whether enter() leaves the instances to a waiting run", inst == nil && open, true)
	checktest.Equal(t, "hasOnlyCaller() with idle instances", p.hasOnlyCaller(), false)
	checktest.Equal(t, "whether take() returns the latest instance", p.take() == second, true)
	checktest.Equal(t, "the slot of that instance", all[1], nil)
	p.take()
	checktest.Equal(t, "hasOnlyCaller()", p.hasOnlyCaller(), true)
}

func TestPoolTrimsAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := needing(1)[0]
		put := func(n int) {
			for range n {
				inst, _ := rigInstance()
				rigPut(m, inst)
			}
		}
		wantAfter := func(d time.Duration, idle int, due bool) {
			t.Helper()
			time.Sleep(d)
			synctest.Wait()
			m.pool.mu.Lock()
			defer m.pool.mu.Unlock()
			checktest.Equal(t, "the idle instances, and whether a trim is due", []any{len(m.pool.idle), m.pool.trimmer != nil}, []any{idle, due})
		}
		put(1)
		time.Sleep(idleTime / 2)
		put(2)
		wantAfter(idleTime/2, 2, true)
		wantAfter(idleTime/2, 2, true)
		wantAfter(idleTime/2, 1, false)
		m.pool.closeAllIdle()
		wantAfter(0, 0, false)
	})
}

func TestReserverAccounts(t *testing.T) {
	m := needing(16)[0]
	r := &m.memory
	b := m.engine.budget
	r.recordUsage(share)
	checktest.Equal(t, "the estimate after a small run", Need(m), 15*share)
	r.recordUsage(20 * share)
	checktest.Equal(t, "the estimate after a large run", Need(m), 20*share)

	inst, l := rigInstance()
	wantReserved := func(what string, want uint64) {
		t.Helper()
		checktest.Equal(t, what+": the instance's and the budget's reservation", []uint64{inst.memory.reserved, b.Reserved()}, []uint64{want, want})
	}
	reserved, _ := r.reserve(&new(Call).stop)
	r.handOver(reserved, inst)
	wantReserved("handOver", 20*share)
	r.recordUsage(20*share + copiedStep - 1)
	r.topUp(inst)
	wantReserved("topUp by less than a step", 20*share)
	r.recordUsage(20*share + copiedStep)
	r.topUp(inst)
	wantReserved("topUp", 20*share+copiedStep)
	r.settle(inst.memory)
	wantReserved("settle", baseCost)

	r.kind = kindNamed(Worker)
	r.topUp(inst)
	reserved, _ = r.reserve(&new(Call).stop)
	r.handOver(reserved, inst)
	wantReserved("a worker instance", baseCost)

	r.kind = kindNamed(Fresh)
	b.Change(0, 90*share)
	checktest.Equal(t, "topUp() on a full host", r.topUp(inst), nil)
	checktest.Equal(t, "the calls of Close", l.closed, 1)
}

func TestGateClosesIdleInstancesOnlyIfItMust(t *testing.T) {
	e := needing(1)[0].engine
	closes := 0
	e.gate.closeIdle = func() {
		closes++
		e.budget.GiveBack(60 * share)
	}
	for want := range 2 {
		checktest.Equal(t, "grow()", e.gate.grow(60*share, 0), true)
		checktest.Equal(t, "the calls of closeIdle", closes, want)
		checktest.Equal(t, "the reserved memory", e.budget.Reserved(), 60*share)
	}
	e.gate.freed = make(chan struct{}, 1)
	e.gate.wakeOne()
	checktest.Equal(t, "the wake-ups without a waiting run", len(e.gate.freed), 0)
}

func TestReserverWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newModuleRig(t, "noop", Config{})
		g := r.engine.gate
		g.closeIdle = func() {}
		inst, _ := rigInstance()
		inst.memory.reserved = 32 * share
		reserve := func(what string, c *Call, wantReserved uint64, wantIdle bool, wantTook time.Duration) {
			t.Helper()
			began := time.Now()
			reserved, idle := r.memory.reserve(&c.stop)
			checktest.Equal(t, what+": reserved, idle, took", []any{reserved, idle == inst, time.Since(began)}, []any{wantReserved, wantIdle, wantTook})
			g.budget.GiveBack(reserved)
		}
		reserve("a first run", new(Call), baseCost, false, 0)
		g.waiting.Add(1)
		rigPut(r.Module, inst)
		reserve("a run behind waiting runs", new(Call), 0, true, yieldTime)
		g.waiting.Add(-1)

		r.memory.recordUsage(32 * share)
		g.budget.Change(0, 99*share)
		time.AfterFunc(budget.MeasureEvery/2, func() { rigPut(r.Module, inst) })
		reserve("an instance becomes idle", new(Call), 0, true, budget.MeasureEvery/2)
		r.wantLog("the host is near its memory limit")

		var c Call
		const patience = 4*overdueAfter + time.Millisecond
		time.AfterFunc(2*overdueAfter+time.Millisecond, func() { g.budget.Change(99*share, 98*share) })
		time.AfterFunc(patience, func() { c.Stop(abi.Cancelled) })
		reserve("a stop", &c, 0, false, patience)
		checktest.Equal(t, "the estimate after two seconds in which no memory became free", Need(r.Module), 30*share-30*share/16)
		checktest.Equal(t, "waiting, overdue, first in line", []int64{g.waiting.Load(), g.overdue.Load(), int64(len(r.memory.firstInLine))}, make([]int64, 3))
		g.budget.GiveBack(98 * share)
	})
}
