package engine

import (
	"runtime"
	"slices"
	"time"

	"github.com/guesthand/guesthand/host/engine/internal/peek"
)

// idleTime is how long an instance is kept although no message needs it. So a module keeps about as many
// instances as it recently had runs at the same time.
const idleTime = 30 * time.Second

// maxStarts is the number of instances of a module that may start at the same time. Starting needs the
// processor most of the time. If a thousand instances started at once, none would be ready in time.
func maxStarts() int { return 2 * runtime.GOMAXPROCS(0) }

// enter registers a run and takes an idle instance if there is one. snap is valid until the run leaves.
func (m *Module) enter() (inst *instance, snap *snapshot, open bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return nil, nil, false
	}
	m.running++
	if m.engine.waiting.Load() == 0 { // otherwise the runs that wait for memory go first
		inst = m.takeIdle()
	}
	return inst, m.snap, true
}

// idleInstance returns an instance that has become idle, or nil.
func (m *Module) idleInstance() *instance {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.takeIdle()
}

// takeIdle returns the instance that was used last, because its memory is still in the processor's cache, or nil. The
// caller holds mu.
func (m *Module) takeIdle() *instance {
	n := len(m.idle)
	if n == 0 {
		return nil
	}
	inst := m.idle[n-1]
	m.idle[n-1] = nil
	m.idle = m.idle[:n-1]
	return inst
}

// leave ends a run's registration. It keeps the instance if another message may use it, and closes it
// otherwise. Both happen before the run stops counting, because they need the image, which the last run frees.
func (m *Module) leave(inst *instance, keep bool) {
	keep = inst != nil && m.renew(inst, keep)
	m.mu.Lock()
	if keep && !m.closed && (m.spare == nil || inst.snapshot != m.spare) {
		m.keepIdle(inst)
	} else if inst != nil {
		m.mu.Unlock()
		inst.close()
		m.mu.Lock()
	}
	m.running--
	last := m.closed && m.running == 0
	m.mu.Unlock()
	if inst != nil {
		m.engine.passOn()
	}
	if last {
		go m.release() // waits while another module is compiled; Engine.Close waits for it
	}
}

// renew prepares an instance for another message if keep is true. It reports whether the instance may serve one.
func (m *Module) renew(inst *instance, keep bool) bool {
	if inst.worker != nil {
		if keep {
			inst.worker.rest()
		}
		return keep
	}
	if keep && m.reuse {
		inst.countWritten()
	}
	if !keep && inst.entry != nil { // otherwise restore finds out how much of the image was changed
		inst.memory.copied = inst.unasked()
	}
	if keep && peek.StackSize(inst.entry) > keptStack {
		keep = inst.findEntry() == nil // looking the export up again makes a new, small stack
	}
	size := inst.memory.size
	keep = keep && (m.reuse || inst.snapshot != nil && inst.restore()) && inst.files.end()
	inst.memory.bodies = 0
	m.learn(max(inst.memory.wanted, inst.memory.cost(size)))
	inst.memory.wanted = 0
	return keep
}

// keepIdle keeps an instance for the next message. The caller holds mu.
func (m *Module) keepIdle(inst *instance) {
	inst.idleSince = nanotime()
	m.idle = append(m.idle, inst)
	if inst.worker != nil { // it is at work, and stays until memory is short
		return
	}
	m.engine.correct(inst)
	if m.trimmer == nil {
		m.trimmer = time.AfterFunc(idleTime, m.trim)
	}
}

// trim closes the instances that no message needed for idleTime, except one: the next message finds it ready. The
// timer runs while there are others.
func (m *Module) trim() {
	m.closeIdle(nanotime()-int64(idleTime), 1)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.trimmer = nil
	if len(m.idle) > 1 {
		m.trimmer = time.AfterFunc(idleTime, m.trim)
	}
}

// closeIdle closes the instances that are idle since then or longer, except for keep of them.
func (m *Module) closeIdle(since int64, keep int) {
	m.mu.Lock()
	if m.closed {
		m.mu.Unlock()
		return
	}
	n := 0
	for n < len(m.idle)-keep && m.idle[n].idleSince <= since {
		n++
	}
	old := slices.Clone(m.idle[:n])
	m.idle = slices.Delete(m.idle, 0, n)
	m.running++ // so that the image and the code are released after the instances
	m.mu.Unlock()
	for _, inst := range old {
		inst.close()
	}
	m.leave(nil, false)
}
