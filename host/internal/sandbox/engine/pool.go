package engine

import (
	"math"
	"slices"
	"sync"
	"time"
)

// idleTime is how long an instance is kept although no message needs it. So a module keeps about as many
// instances as it recently had runs at the same time.
const idleTime = 30 * time.Second

// pool keeps a module's idle instances, and counts the users of the module's code and images. A user is a run, or anything
// else that still has an instance to close.
type pool struct {
	gate     *memoryGate
	images   *images
	release  func()        // called after close, when the last user has left
	released chan struct{} // closed when release has returned

	mu      sync.Mutex
	closed  bool
	users   int
	booked  int         // the users between book and claim
	idle    []*instance // in the order in which they became idle
	trimmer *time.Timer // calls trim; nil if no call is due
}

// enter registers a user, and takes an idle instance if there is one. open is false after close. Otherwise the caller must
// call leave.
func (p *pool) enter() (inst *instance, open bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil, false
	}
	p.users++
	if !p.gate.hasWaiters() { // otherwise the runs that wait for memory get the idle instances first
		inst = p.takeLocked()
	}
	return inst, true
}

// book is the first half of enter, for a run that must wait before it takes an instance. If book returns true, the caller
// must call claim, and later leave. Until then, the pool keeps an instance for the run even after close.
func (p *pool) book() (open bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.closed {
		p.users++
		p.booked++
	}
	return !p.closed
}

// claim is the second half of enter.
func (p *pool) claim() *instance {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.booked--
	if p.gate.hasWaiters() && !p.closed {
		return nil
	}
	return p.takeLocked()
}

func (p *pool) countIdle() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.idle)
}

// addUser registers one more user, also after close. The caller must already be a user, and must call leave once more.
func (p *pool) addUser() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.users++
}

// take returns an idle instance, or nil.
func (p *pool) take() *instance {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.takeLocked()
}

// takeLocked returns the instance that was used last, because its memory may still be in the processor's cache. It returns
// nil if no instance is idle.
func (p *pool) takeLocked() *instance {
	n := len(p.idle)
	if n == 0 {
		return nil
	}
	inst := p.idle[n-1]
	p.idle[n-1] = nil
	p.idle = p.idle[:n-1]
	return inst
}

// leave ends a user's registration. It keeps the instance if another message may use it, and closes it otherwise. inst may
// be nil. The user counts until the instance is closed, because closing needs the image, which release frees.
func (p *pool) leave(inst *instance, keep bool) {
	p.leaveRecycled(inst, inst != nil && inst.lifecycle.Recycle(keep))
}

// leaveRecycled is leave for a caller that has already recycled the instance.
func (p *pool) leaveRecycled(inst *instance, keep bool) {
	p.mu.Lock()
	needed := !p.closed || p.booked > len(p.idle)
	if keep && needed && !p.images.isStandby(inst.snapshot) {
		p.putLocked(inst)
	} else if inst != nil {
		p.mu.Unlock()
		inst.lifecycle.Close()
		p.mu.Lock()
	}
	p.users--
	last := p.closed && p.users == 0
	p.mu.Unlock()
	if inst != nil {
		p.gate.wakeOne()
	}
	if last {
		go func() { // release waits while another module is compiled; Engine.Close waits for this goroutine
			p.release()
			close(p.released)
		}()
	}
}

func (p *pool) putLocked(inst *instance) {
	inst.idleSince = nanotime()
	p.idle = append(p.idle, inst)
	if p.trimmer == nil && !p.closed {
		p.trimmer = time.AfterFunc(idleTime, p.trim)
	}
}

// hasOnlyCaller reports whether the caller is the only user, and no instance is idle.
func (p *pool) hasOnlyCaller() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.users == 1 && len(p.idle) == 0
}

// trim closes the instances that no message has needed for idleTime. It leaves one instance for the next message, and
// runs again later if more than that one are left.
func (p *pool) trim() {
	p.closeIdle(nanotime()-int64(idleTime), 1)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.trimmer = nil
	if len(p.idle) > 1 {
		p.trimmer = time.AfterFunc(idleTime, p.trim)
	}
}

// closeAllIdle closes every idle instance.
func (p *pool) closeAllIdle() { p.closeIdle(math.MaxInt64, 0) }

// closeIdle closes the instances that became idle at or before the given nanotime, but leaves at least keep instances.
func (p *pool) closeIdle(since int64, keep int) {
	p.mu.Lock()
	if p.closed {
		p.mu.Unlock()
		return
	}
	n := 0
	for n < len(p.idle)-keep && p.idle[n].idleSince <= since {
		n++
	}
	old := slices.Clone(p.idle[:n])
	p.idle = slices.Delete(p.idle, 0, n)
	p.users++
	p.mu.Unlock()
	p.closeAndLeave(old)
}

// close closes the idle instances, and admits no more users. It may be called twice.
func (p *pool) close() {
	p.mu.Lock()
	if p.closed {
		p.mu.Unlock()
		return
	}
	p.closed = true
	if p.trimmer != nil {
		p.trimmer.Stop()
	}
	idle := p.idle
	p.idle = nil
	p.users++
	p.mu.Unlock()
	p.closeAndLeave(idle)
}

// closeAndLeave closes instances for a caller that has counted itself as a user, so that the images outlive the instances.
func (p *pool) closeAndLeave(instances []*instance) {
	for _, inst := range instances {
		inst.lifecycle.Close()
	}
	p.leave(nil, false)
}
