package worker

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/pipeline/admit"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// delivery is a message in flight, from its receipt until its settlement is confirmed or given up. leases.add creates it, and
// leases.remove ends it. A delivery is never reused, so a stale pointer to it does no harm. Its attempt is reused.
type delivery struct {
	admit.Message          // its field Delivery is nil after leases.remove
	number        uint64   // counts the queue's deliveries, from 1
	attempt       *attempt // nil until a slot has taken the message
	// leaseEnd is when the lease ends by the local clock. After that time only a success may still be settled, because
	// the broker may have given the message to another worker.
	leaseEnd leaseEnd
	lost     atomic.Bool // is set when the worker notices that the lease has ended
	// settling is true while a settlement is at the broker. The broker may then refuse a renewal although no lease was lost.
	settling atomic.Bool
	cancel   atomic.Pointer[Cancellation] // nil unless the message was cancelled

	mu        sync.Mutex      // guards the next six fields
	running   *engine.Call    // nil unless the handler is running
	handler   *config.Handler // of the version that runs
	since     time.Time       // when the run began
	onStop    func()          // ends the message's wait in the waiting room
	stopped   abi.Cause       // why the run must stop or must not start; "" if it may go on
	withdrawn bool            // the same for an interruption that holds only until the run is discarded

	prev, next *delivery // the neighbours in the list of leases
}

// Lost implements stage.Lease.
func (d *delivery) Lost() bool { return d.lost.Load() }

// Lasts implements stage.Lease.
func (d *delivery) Lasts(now time.Time) bool { return !d.Lost() && !d.leaseEnd.passed(now) }

// beginRun notes the call of a run, so that stop can end the run. The slot uses the same call for later messages, so endRun must follow.
func (d *delivery) beginRun(call *engine.Call, h *config.Handler, now time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.running = call
	d.handler = h
	d.since = now
	if d.stopped != "" {
		call.Stop(d.stopped)
	} else if d.withdrawn {
		call.Stop(abi.Interrupted)
	}
}

// withdraw sets withdrawn. With true, it interrupts the run.
func (d *delivery) withdraw(withdrawn bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.withdrawn = withdrawn
	if withdrawn && d.running != nil {
		d.running.Stop(abi.Interrupted)
	}
}

func (d *delivery) endRun() {
	d.mu.Lock()
	d.running = nil
	d.mu.Unlock()
}

// setDrainEnd tells a running handler at what time the stopping host will interrupt it.
func (d *delivery) setDrainEnd(t time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.running != nil {
		d.running.SetDrainEnd(t)
	}
}

// stop ends the run, or keeps it from starting. If stop is called several times, the first cause counts.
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

// Cancelled implements admit.Owner and stage.Lease.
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
