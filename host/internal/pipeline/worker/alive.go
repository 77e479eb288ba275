package worker

import (
	"fmt"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/clock"
)

// Alive returns an error if the renewal of a queue's leases has stopped. It does not ask brokers and does not look at
// runs, because an unreachable broker or a long run is no reason to restart the host. If a goroutine of a queue hangs while it
// holds a lock, Alive does not return, and the caller's timeout shows the fault.
func (w *Worker) Alive() error {
	for _, q := range w.queues {
		waiting := q.room.Backlog()
		held := q.leases.count()
		beat := q.leases.heartbeat.Load()
		if beat == 0 { // the queue has not started, or has stopped
			continue
		}
		// A heartbeat is due each third of a lease, and a batch of renewals takes at most another third.
		silent := time.Duration(clock.Ticks(time.Now()) - beat)
		if silent/2 > q.leases.length() {
			return fmt.Errorf("queue %s: its %d leases were last renewed %s ago, %d messages wait",
				q.Name, held, silent.Round(time.Second), waiting)
		}
	}
	return nil
}

// Running returns how many runs are in progress.
func (w *Worker) Running() (n int) {
	for _, q := range w.queues {
		n += q.metrics.Running()
	}
	return n
}
