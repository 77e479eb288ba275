package engine

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
)

func TestSupplierSkipsAnInstanceThatIsNotReady(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newModuleRig(t, "noop", Config{})
		unready, l := rigInstance()
		l.unready = true
		ready, _ := rigInstance()
		ready.runs = 1
		ready.startTook = time.Second
		before := time.Now().Add(-time.Minute)

		res := Result{Started: before}
		checktest.Equal(t, "whether acquire() returns the idle instance", r.supply.acquire(r.call(Input{}), ready, &res) == ready, true)
		checktest.Equal(t, "the age of Started without a wait", time.Since(res.Started), time.Minute)

		rigPut(r.Module, ready)
		checktest.Equal(t, "whether acquire() returns the next instance", r.supply.acquire(r.call(Input{}), unready, &res) == ready, true)
		checktest.Equal(t, "the calls of Close", l.closed, 1)
		checktest.Equal(t, "the age of Started, and Starting", []time.Duration{time.Since(res.Started), res.Starting}, []time.Duration{0, 0})

		r.kind = kindNamed(Worker)
		ready.runs = 0
		res = Result{Started: before}
		r.supply.acquire(r.call(Input{}), ready, &res)
		checktest.Equal(t, "the same for a new worker", []time.Duration{time.Since(res.Started), res.Starting}, []time.Duration{time.Second, time.Second})

		c := r.call(Input{})
		c.Stop(abi.LeaseLost)
		checktest.Equal(t, "acquire() of a stopped run", r.supply.acquire(c, unready, &res), nil)
		checktest.Equal(t, "the cause", res.End.Cause, abi.LeaseLost)
	})
}

func TestSupplierReplacesAnInstance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const start = 400 * time.Millisecond
		r := newModuleRig(t, "init_slow", Config{})
		old, l := rigInstance()
		old.memory.reserved = baseCost
		r.engine.budget.Change(0, baseCost)
		res := Result{Starting: time.Second}
		time.AfterFunc(start/2, func() { checktest.Equal(t, "the start slots during the start", len(r.supply.starts), 1) })
		inst := r.supply.replaceWithStarted(r.call(Input{}), old, &res)
		defer inst.Close()
		checktest.Equal(t, "the new and the old reservation", []uint64{inst.memory.reserved, old.memory.reserved}, []uint64{baseCost, 0})
		checktest.Equal(t, "the calls of Close, and the start slots", []int{l.closed, len(r.supply.starts)}, []int{1, 0})
		checktest.Equal(t, "Starting", res.Starting, time.Second+start)
		checktest.Equal(t, "the age of Started", time.Since(res.Started), res.Starting)

		for range maxStarts() {
			r.supply.starts <- struct{}{}
		}
		c := r.call(Input{})
		c.Stop(abi.LeaseLost)
		checktest.Equal(t, "replaceWithStarted() of a stopped run", r.supply.replaceWithStarted(c, old, &res), nil)
		checktest.Equal(t, "the cause", res.End.Cause, abi.LeaseLost)
		checktest.Equal(t, "the calls of Close, and the start slots", []int{l.closed, len(r.supply.starts)}, []int{2, maxStarts()})
	})
}

func TestSupplierPrefersAnIdleInstanceToAStart(t *testing.T) {
	r := newModuleRig(t, "noop", Config{})
	idle, _ := rigInstance()
	rigPut(r.Module, idle)
	inst, _ := r.supply.create(r.call(Input{}))
	checktest.Equal(t, "whether create() returns the idle instance", inst == idle, true)
	checktest.Equal(t, "the start slots", len(r.supply.starts), 0)
}

func TestSupplierStartsIfTheImageFails(t *testing.T) {
	r := newModuleRig(t, "noop", Config{}).started()
	r.pool.closeAllIdle()
	r.program.code.Globals = append(r.program.code.Globals, "none")
	for range 2 {
		_, end := r.supply.create(r.call(Input{}))
		checktest.Equal(t, "the end", end, abi.End{Cause: abi.Load, Text: end.Text})
	}
	r.wantLog("could not make an instance from the memory image, starting instances instead job=rig error=the global none is missing")
}

func TestSupplierStartsWithoutAMessage(t *testing.T) {
	r := newModuleRig(t, "noop", Config{})
	var c Call
	draws := newDrawTracker(context.Background(), r.Module)
	inst, _ := r.supply.startWithoutMessage(t.Context(), &c, draws)
	defer inst.Close()
	checktest.Equal(t, "tracked, finished", []bool{c.run.start.draws == draws, rigFinished(&c)}, []bool{true, true})
}
