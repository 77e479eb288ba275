package engine

import (
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/chans"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/budget"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/stop"
	"github.com/guesthand/guesthand/host/internal/sandbox/instance/kind"
)

const (
	// baseCost is reserved for each instance, in bytes: for its call stack, wazero's data, and the first pages of the
	// image that the instance changes.
	baseCost = 512 << 10
	// copiedStep is the accuracy, in bytes, with which further changed pages are counted. Without this rounding, every run
	// would have to change the budget.
	copiedStep = 1 << 20
	// yieldTime is how long a new run pauses, so that the runs which already wait for memory go first.
	yieldTime = time.Millisecond
	// overdueAfter is how long the first run in a module's line waits for memory before it is overdue. All other runs then
	// wait until the overdue run has its memory.
	overdueAfter = time.Second
)

// MemoryShare returns how much of its memory limit the process uses, where 1 is all of it.
func (e *Engine) MemoryShare() float64 { return e.budget.Share() }

// memoryGate lets the runs of all modules take turns when the engine's memory budget is used up.
type memoryGate struct {
	budget    *budget.Budget
	closeIdle func() // closes the idle instances of all modules

	waiting atomic.Int64  // the number of runs that wait for memory
	overdue atomic.Int64  // the number of those runs that are overdue
	freed   chan struct{} // wakes one waiting run
}

func (g *memoryGate) hasWaiters() bool { return g.waiting.Load() > 0 }

// wakeOne lets the run that has waited longest try again. It is called when another run has given up its instance.
func (g *memoryGate) wakeOne() {
	if g.hasWaiters() {
		chans.Ring(g.freed) // it has no room, so this only wakes a run that is blocked now
	}
}

// grow adds size bytes to a reservation that has held bytes. If the budget is used up, grow first closes idle instances
// and then collects garbage. It reports whether there was enough memory.
func (g *memoryGate) grow(size, held uint64) bool {
	return g.insist(func() bool { return g.budget.Take(size, held) })
}

// insist repeats a request to the budget in the way of grow.
func (g *memoryGate) insist(take func() bool) bool {
	if take() {
		return true
	}
	g.closeIdle()
	if take() {
		return true
	}
	g.budget.Collect()
	return take()
}

// awaitOverdue waits until no run is overdue. Otherwise small runs would take all memory that becomes free, and a large
// run would never fit. It returns false if the run or the host is stopped first.
func (g *memoryGate) awaitOverdue(runStop *stop.Signal) bool {
	for g.overdue.Load() > 0 {
		if !runStop.MayWait() {
			return false
		}
		time.Sleep(budget.MeasureEvery)
	}
	return true
}

// Reserved implements compile.Runs.
func (g *memoryGate) Reserved() uint64 { return g.budget.Reserved() }

// Hold implements compile.Runs. The compilation counts as an overdue run.
func (g *memoryGate) Hold() (resume func()) {
	g.waiting.Add(1)
	g.overdue.Add(1)
	return func() {
		g.overdue.Add(-1)
		g.waiting.Add(-1)
	}
}

// Shrink implements compile.Runs.
func (g *memoryGate) Shrink() {
	g.closeIdle()
	g.budget.Collect()
}

// Lend implements compile.Runs.
func (g *memoryGate) Lend(left uint64) (end func()) { return g.budget.Lend(left) }

// reserver reserves memory for the instances of one module. It reserves as much as recent runs have used, so that a run
// does not fail halfway for lack of memory.
type reserver struct {
	gate *memoryGate
	pool *pool
	kind *kind.Kind
	span uint64 // the address space of an instance, in bytes

	estimate    atomic.Uint64 // what an instance has recently cost, in bytes
	firstInLine chan struct{} // holds a value while a run waits for memory; the module's other runs wait behind that run
}

// recordUsage updates the estimate with the memory that an instance has used in a run. The estimate rises at once and
// falls slowly, so an unusually large run counts for some time.
func (r *reserver) recordUsage(cost uint64) {
	last := r.estimate.Load()
	if cost != last {
		r.estimate.Store(max(cost, last-last/16))
	}
}

// settle sets the reservation of an instance between messages to what the instance costs now. After its memory was
// restored, an instance costs less than during its run.
func (r *reserver) settle(l *linearMemory) {
	if cost := l.cost(l.size); cost != l.reserved {
		r.gate.budget.Change(l.reserved, cost)
		l.reserved = cost
	}
}

// topUp raises an idle instance's reservation to the estimate, and returns the instance. If there is not enough memory,
// topUp closes the instance and returns nil. inst may be nil.
func (r *reserver) topUp(inst *instance) *instance {
	need := r.estimate.Load()
	if inst == nil || r.kind.Background || need < inst.memory.reserved+copiedStep {
		return inst
	}
	if !r.gate.grow(need-inst.memory.reserved, inst.memory.reserved) {
		inst.lifecycle.Close()
		return nil
	}
	inst.memory.reserved = need
	return inst
}

// handOver ends a reservation that reserve has made, and adds its bytes to the reservation of inst. inst may be nil.
func (r *reserver) handOver(reserved uint64, inst *instance) {
	if inst != nil && !r.kind.Background {
		r.gate.budget.Change(inst.memory.reserved, inst.memory.reserved+reserved)
		inst.memory.reserved += reserved
	}
	r.gate.budget.GiveBack(reserved)
	r.gate.budget.Made(r.span)
}

// reserve reserves memory for a new instance. If there is not enough, it waits until other runs have ended. If an instance
// of the module becomes idle meanwhile, reserve returns that instance instead. If the run or the host is stopped, it
// returns neither.
func (r *reserver) reserve(runStop *stop.Signal) (reserved uint64, idle *instance) {
	if r.gate.hasWaiters() {
		time.Sleep(yieldTime) // this pause must not count as waiting, or new runs would yield to each other for ever
		if !r.gate.awaitOverdue(runStop) {
			return 0, nil
		}
		if inst := r.topUp(r.pool.take()); inst != nil {
			return 0, inst
		}
	}
	need := max(baseCost, r.estimate.Load())
	if r.gate.budget.Admit(need, r.span) {
		return need, nil
	}
	return r.waitInLine(runStop)
}

// waitInLine queues a run for which the budget has too little memory. It returns the same values as reserve.
func (r *reserver) waitInLine(runStop *stop.Signal) (reserved uint64, idle *instance) {
	g := r.gate
	g.waiting.Add(1)
	defer g.waiting.Add(-1)
	select {
	case r.firstInLine <- struct{}{}:
		defer func() { <-r.firstInLine }()
	case <-runStop.Done():
	}
	tick := time.NewTicker(overdueAfter)
	defer tick.Stop()
	overdue := false
	var before uint64 // what all instances had reserved at the last tick
	for runStop.MayWait() && (overdue || g.awaitOverdue(runStop)) {
		if inst := r.topUp(r.pool.take()); inst != nil {
			return 0, inst
		}
		need := max(baseCost, r.estimate.Load())
		if g.insist(func() bool { return g.budget.Admit(need, r.span) }) {
			return need, nil
		}
		g.budget.Warn(r.span)
		select {
		case <-time.After(budget.MeasureEvery):
		case <-tick.C:
			now := g.budget.Reserved()
			if !overdue {
				overdue = true
				g.overdue.Add(1)
				defer g.overdue.Add(-1)
			} else if now >= before {
				// Waiting frees no memory. Lower the estimate, so that one very large run does not block all later runs.
				r.recordUsage(baseCost)
			}
			before = now
		case <-g.freed:
		case <-runStop.Done():
		}
	}
	return 0, nil
}
