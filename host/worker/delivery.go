package worker

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/engine"
	"github.com/guesthand/guesthand/host/internal/admit"
)

// delivery is a message in flight, from its receipt to its confirmed settlement. leases.add makes it, and
// leases.remove ends it. Deliveries are not reused, so a stale pointer does no harm; its attempt is reused.
type delivery struct {
	admit.Message             // its Delivery is nil once it was removed
	number        uint64      // counts the queue's deliveries from 1
	attempt       *attempt    // nil before the first look at the message
	seat          seat        // set by the waiting room if its handler has a resource
	inbox         inboxAnswer // set by the waiting room if merging has asked that resource
	spare         bool        // it is a copy of a dead member, and its end does not count in the cohort
	// leaseEnd is when the lease ends by the local clock. After that only a success may still be settled, since
	// the broker may have given the message to another worker.
	leaseEnd leaseEnd
	lost     atomic.Bool // the lease has ended
	// settling is true while a settlement is at the broker. A renewal may then be refused without a lost lease.
	settling atomic.Bool
	cancel   atomic.Pointer[Cancellation] // nil unless the message was cancelled

	mu      sync.Mutex   // guards what follows
	running *engine.Call // nil unless the handler runs
	since   time.Time    // when the run began
	onStop  func()       // ends its wait in the room
	stopped abi.Cause    // why the run must stop, or must not start

	prev, next *delivery // in the list of leases
}

// first reports whether no host has had the message before.
func (d *delivery) first() bool { return !d.Redelivered && d.Carry.Attempt() == 1 }

// settleable reports whether a verdict other than a success may still be settled.
func (d *delivery) settleable(now time.Time) bool {
	return !d.lost.Load() && !d.leaseEnd.passed(now)
}

// begin lets stop reach the run. The call belongs to the slot and serves other messages later, so end must follow.
func (d *delivery) begin(call *engine.Call, now time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.running, d.since = call, now
	if d.stopped != "" {
		call.Stop(d.stopped)
	}
}

func (d *delivery) end() {
	d.mu.Lock()
	d.running = nil
	d.mu.Unlock()
}

// setDrainEnd tells the running handler when the host stops.
func (d *delivery) setDrainEnd(t time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.running != nil {
		d.running.SetDrainEnd(t)
	}
}

// stop ends the run, or prevents it. The first cause counts.
func (d *delivery) stop(cause abi.Cause) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.stopped == "" {
		d.stopped = cause
	}
	if d.running != nil {
		d.running.Stop(cause)
	}
	if d.onStop != nil {
		d.onStop()
	}
}

// Cancelled implements admit.Owner.
func (d *delivery) Cancelled() bool { return d.cancel.Load() != nil }

// Interrupt implements admit.Owner.
func (d *delivery) Interrupt() { d.stop(abi.Interrupted) }

// OnStop implements admit.Owner.
func (d *delivery) OnStop(f func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.onStop = f
	if d.stopped != "" {
		f()
	}
}
