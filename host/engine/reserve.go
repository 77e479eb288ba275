package engine

import (
	"math"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/engine/internal/budget"
	"github.com/guesthand/guesthand/host/engine/internal/peek"
)

const (
	// ownCost is reserved for each instance, in bytes: for its call stack, wazero's data, and some pages of the image
	// that it changes.
	ownCost = 512 << 10
	// copiedStep is the accuracy, in bytes, with which more changed pages are counted. So not every run changes the
	// budget.
	copiedStep = 1 << 20
	// giveWay is how long a new run lets those go first that already wait for memory.
	giveWay = time.Millisecond
	// overdueAfter is how long the first run in a module's line waits for memory before it is overdue.
	overdueAfter = time.Second
)

// correct sets what is reserved for an idle instance: its own memory, and what the next run will probably write to the
// image's. After its memory was restored, that is less than during its run.
func (e *Engine) correct(inst *instance) {
	has := inst.memory.cost(inst.memory.size)
	if has == inst.memory.reserved {
		return
	}
	e.budget.Change(inst.memory.reserved, has)
	inst.memory.reserved = has
}

// learn remembers the memory that an instance of m used in a run. The next new instance reserves as much. A run
// that needed more than the others counts for some time.
func (m *Module) learn(cost uint64) {
	last := m.need.Load()
	if cost != last {
		m.need.Store(max(cost, last-last/16))
	}
}

// topUp raises an idle instance's reservation to what recent runs of m needed, so that its run does not fail halfway.
// If there is not enough memory, it closes the instance and returns nil. inst may be nil.
func (m *Module) topUp(inst *instance) *instance {
	need := m.need.Load()
	if inst == nil || inst.worker != nil || need < inst.memory.reserved+copiedStep {
		return inst
	}
	if !m.engine.grow(need-inst.memory.reserved, inst.memory.reserved) {
		inst.close()
		return nil
	}
	inst.memory.reserved = need
	return inst
}

// room reserves memory for a new instance of m. If there is not enough, it waits until other runs have ended.
// If an instance of m becomes idle in the meantime, room returns that one. If the run or the host is stopped, it
// returns neither.
func (m *Module) room(c *Call) (reserved uint64, idle *instance) {
	e := m.engine
	if e.waiting.Load() > 0 {
		time.Sleep(giveWay) // this must not count as waiting, or new runs would give way to each other for ever
		if !e.awaitOverdue(c) {
			return 0, nil
		}
		if inst := m.topUp(m.idleInstance()); inst != nil {
			return 0, inst
		}
	}
	need := max(ownCost, m.need.Load())
	if e.budget.Take(need, 0) {
		return need, nil
	}
	return m.waitForRoom(c)
}

func (m *Module) waitForRoom(c *Call) (reserved uint64, idle *instance) {
	e := m.engine
	e.waiting.Add(1)
	defer e.waiting.Add(-1)
	select {
	case m.firstInLine <- struct{}{}:
		defer func() { <-m.firstInLine }()
	case <-c.Done():
	}
	tick := time.NewTicker(overdueAfter)
	defer tick.Stop()
	overdue := false
	var before uint64 // what all instances had reserved at the last tick
	for c.mayWait() && (overdue || e.awaitOverdue(c)) {
		if inst := m.topUp(m.idleInstance()); inst != nil {
			return 0, inst
		}
		need := max(ownCost, m.need.Load())
		if e.grow(need, 0) {
			return need, nil
		}
		e.budget.Warn()
		select {
		case <-time.After(budget.MeasureEvery):
		case <-tick.C:
			now := e.budget.Reserved()
			if !overdue {
				overdue = true
				e.overdue.Add(1)
				defer e.overdue.Add(-1)
			} else if now >= before { // waiting does not help, and one message that asked for too much must not block all
				m.learn(ownCost)
			}
			before = now
		case <-e.freed:
		case <-c.Done():
		}
	}
	return 0, nil
}

// awaitOverdue waits until no run is overdue. Otherwise small runs would take all memory that becomes free, and a large
// one would never fit. It returns false if the run or the host is stopped first.
func (e *Engine) awaitOverdue(c *Call) bool {
	for e.overdue.Load() > 0 {
		if !c.mayWait() {
			return false
		}
		time.Sleep(budget.MeasureEvery)
	}
	return true
}

// mayWait reports whether a run may go on waiting for memory. If the host is stopping, it interrupts the run.
func (c *Call) mayWait() bool {
	if c.drainEnd.Load() != nil {
		c.Stop(abi.Interrupted) // an earlier cause stands
	}
	return c.stopCause() == ""
}

// checkMemory ends a run that took more than was reserved for it, if the process is over its limit. A guest need not
// ask before it writes to the pages of its image, or before its stack grows.
func (c *Call) checkMemory(now time.Time) {
	inst := c.run.instance
	if inst == nil || now.Sub(c.run.memoryChecked) < turn {
		return
	}
	c.run.memoryChecked = now
	if c.run.m.engine.budget.Exceeded(now) && !inst.memory.found(inst.unasked()) {
		c.starve()
	}
}

// starve ends a run for which the host has no more memory.
func (c *Call) starve() {
	c.run.account.starved = true
	c.abort(abi.Interrupted, c.run.m.engine.budget.Text())
}

// unasked measures the memory that the instance took without asking, in steps of copiedStep.
func (i *instance) unasked() uint64 {
	size := uint64(peek.StackSize(i.entry))
	if i.over != nil {
		size += i.over.Measure()
	}
	return size / copiedStep * copiedStep
}

// passOn lets the run that has waited longest for memory try again, after another one has ended.
func (e *Engine) passOn() {
	if e.waiting.Load() > 0 {
		select {
		case e.freed <- struct{}{}:
		default: // none waits at this moment
		}
	}
}

// grow reserves size more bytes for a run whose instance holds some. It reports whether there was enough.
func (e *Engine) grow(size, holds uint64) bool {
	if e.budget.Take(size, holds) {
		return true
	}
	e.closeIdle()
	if e.budget.Take(size, holds) {
		return true
	}
	e.budget.Collect()
	return e.budget.Take(size, holds)
}

// closeIdle closes the idle instances of all modules.
func (e *Engine) closeIdle() {
	for _, m := range e.loaded() {
		m.closeIdle(math.MaxInt64, 0)
	}
}

func (e *Engine) loaded() []*Module {
	e.mu.Lock()
	defer e.mu.Unlock()
	modules := make([]*Module, 0, len(e.modules))
	for m := range e.modules {
		modules = append(modules, m)
	}
	return modules
}
