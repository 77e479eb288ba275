package engine

import (
	"cmp"
	"log/slog"
	"math"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/logkey"
)

const (
	// ownCost is reserved for each instance, in bytes: for its call stack, wazero's data, and some pages of the image
	// that it changes.
	ownCost = 512 << 10
	// copiedStep is the accuracy, in bytes, with which more changed pages are counted. So not every run changes the
	// budget.
	copiedStep = 1 << 20
	// measureEvery is how long a measurement of the process's memory is valid, and how often a waiting run tries
	// again.
	measureEvery = 20 * time.Millisecond
	// giveWay is how long a new run lets those go first that already wait for memory.
	giveWay = time.Millisecond
	// overdueAfter is how long the first run in a module's line waits for memory before it is overdue.
	overdueAfter = time.Second
	// collectEvery is how often a shortage may force a garbage collection.
	collectEvery = time.Second
)

// budget keeps the process below its memory limit. It adds up the memory that is reserved for instances and the
// rest of the process. Measuring alone would notice a shortage too late, because a guest uses its memory
// only when it writes to it.
type budget struct {
	limit  uint64
	most   uint64 // for one run, which may exceed the limit if it is the only one
	logger *slog.Logger

	mu        sync.Mutex
	instances uint64    // reserved for instances
	images    uint64    // the memory images of all modules, which the system does not count as the process's own
	rest      uint64    // used but not reserved at the last measurement
	resident  uint64    // really used at that time; 0 if the system does not say
	measured  time.Time // the zero time: never
	warned    time.Time

	collecting sync.Mutex // guards collected
	collected  time.Time
}

// newBudget makes a budget with the given limit. If that is 0, the limit is the memory that the process has
// now, plus three quarters of the free memory.
func newBudget(limit uint64, logger *slog.Logger) *budget {
	safe := uint64(math.MaxUint64)
	if free := freeMemory(); free < math.MaxUint64 {
		safe = runtimeMemory() + free/4*3
	}
	return &budget{limit: cmp.Or(limit, safe), most: max(limit, safe), logger: logger}
}

// take reserves size bytes for an instance that already holds some. It reports whether they fit below the limit. If no
// other instance holds memory, take always succeeds, because waiting would free none.
func (b *budget) take(size, holds uint64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.measure(time.Now())
	if b.instances > holds && b.rest+b.instances+size > b.limit {
		return false
	}
	b.instances += size
	return true
}

// measure repeats a measurement that is no longer valid. The caller holds mu.
func (b *budget) measure(now time.Time) {
	if now.Sub(b.measured) > measureEvery {
		b.measured = now
		own := residentMemory()
		b.resident = own + b.images
		b.rest = max(runtimeMemory(), own-min(own, b.instances)) + b.images
	}
}

// addImage counts an image, once for all instances that share it. It warns if the images leave no room for runs.
func (b *budget) addImage(i *image, job string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.images += i.cost()
	b.measured = time.Time{}
	if b.images+runtimeMemory() > b.limit {
		b.logger.Warn("the host and the memory images of its modules need more than its memory limit, so only one message runs "+
			"at a time; raise memory", logkey.Job, job, "images", sizeText(b.images), "limit", sizeText(b.limit))
	}
}

func (b *budget) removeImage(i *image) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.images -= i.cost()
	b.measured = time.Time{}
}

// cost returns the memory that an image takes, in bytes. Its blank pages take none.
func (i *image) cost() uint64 { return uint64(i.kept) * uint64(osPage) }

// exceeded reports whether the process really uses more than the limit.
func (b *budget) exceeded(now time.Time) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.measure(now)
	return b.resident > b.limit
}

// collect gives garbage back to the system, unless it did so a moment ago.
func (b *budget) collect() {
	b.collecting.Lock()
	defer b.collecting.Unlock()
	if time.Since(b.collected) < collectEvery {
		return
	}
	debug.FreeOSMemory()
	b.collected = time.Now()
	b.mu.Lock()
	defer b.mu.Unlock()
	b.measured = time.Time{}
}

func (b *budget) giveBack(size uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.instances -= size
}

// reserved returns the memory that is reserved for instances.
func (b *budget) reserved() uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.instances
}

// warn logs that messages wait, at most once a minute.
func (b *budget) warn() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if now := time.Now(); now.Sub(b.warned) > time.Minute {
		b.warned = now
		b.logger.Warn("the host is near its memory limit, messages wait until others have ended", "limit", sizeText(b.limit))
	}
}

// runtimeMemory returns the memory that the Go runtime has from the system, without what it has given back.
func runtimeMemory() uint64 {
	samples := []metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	metrics.Read(samples)
	return samples[0].Value.Uint64() - samples[1].Value.Uint64()
}

// correct sets what is reserved for an idle instance: its own memory, and what the next run will probably write to the
// image's. After its memory was restored, that is less than during its run.
func (b *budget) correct(inst *instance) {
	has := inst.memory.cost(inst.memory.size)
	if has == inst.memory.reserved {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.instances += has - inst.memory.reserved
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
	if inst == nil || need < inst.memory.reserved+copiedStep {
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
	if e.budget.take(need, 0) {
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
		e.budget.warn()
		select {
		case <-time.After(measureEvery):
		case <-tick.C:
			now := e.budget.reserved()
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
		time.Sleep(measureEvery)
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
	if c.run.m.engine.budget.exceeded(now) && !inst.memory.found(inst.unasked()) {
		c.starve()
	}
}

// starve ends a run for which the host has no more memory.
func (c *Call) starve() {
	c.run.instance.memory.starved = true
	c.abort(abi.Interrupted, c.run.m.engine.budget.text())
}

// unasked measures the memory that the instance took without asking, in steps of copiedStep.
func (i *instance) unasked() uint64 {
	size := uint64(stackSize(i.entry))
	if i.over != nil {
		size += i.over.measure()
	}
	return size / copiedStep * copiedStep
}

func (b *budget) text() string {
	return "the host has reached its memory limit of " + sizeText(b.limit)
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
	if e.budget.take(size, holds) {
		return true
	}
	e.closeIdle()
	if e.budget.take(size, holds) {
		return true
	}
	e.budget.collect()
	return e.budget.take(size, holds)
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
