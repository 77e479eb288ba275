package worker

import (
	"fmt"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/clock"
)

// Alive returns an error if the renewal of a queue's leases has stopped. It does not ask brokers and does not look at
// runs, so an unreachable broker or a long run is no reason to restart the host. If a loop hangs while it holds a lock,
// Alive does not return.
func (w *Worker) Alive() error {
	for _, q := range w.queues {
		waiting := q.room.Backlog()
		held := q.leases.count()
		beat := q.leases.beat.Load()
		if beat == 0 { // the queue does not run
			continue
		}
		// A beat is due each third of a lease, and a batch of renewals takes at most as long again.
		if silent := time.Duration(clock.Ticks(time.Now()) - beat); silent/2 > q.leases.lease() {
			return fmt.Errorf("queue %s: its %d leases were last renewed %s ago, %d messages wait",
				q.name, held, silent.Round(time.Second), waiting)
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
