package worker

import (
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/logtext"
	"github.com/guesthand/guesthand/host/ledger"
)

// RunningLogs returns a row for each run in progress that has logged something, and has the filter's queue, job, id and customer.
// Such a row counts as finished now.
func (w *Worker) RunningLogs(f ledger.Filter) (rows []ledger.Row) {
	for _, q := range w.queues {
		found, deliveries := q.runningLogs(f)
		for i, row := range found { // this is outside the lock, because finding the customer may parse JSON
			row.Customer = q.Customer(deliveries[i])
			if f.Customer == "" || f.Customer == row.Customer {
				rows = append(rows, row)
			}
		}
	}
	return rows
}

func (q *queue) runningLogs(f ledger.Filter) (rows []ledger.Row, deliveries []*drivers.Delivery) {
	q.leases.mu.Lock()
	defer q.leases.mu.Unlock()
	for d := q.leases.head.next; d != &q.leases.head; d = d.next {
		w := q.describe(d)
		if w.Why != WhyRunning || !w.Matches(f) {
			continue
		}
		if log, started := d.logSoFar(); log != "" {
			rows = append(rows, ledger.Row{ID: w.ID, Queue: w.Queue, Job: w.Job, Attempt: w.Attempt, Outcome: logtext.Running,
				Log: log, Started: started, Finished: time.Now(), Worker: w.Worker})
			deliveries = append(deliveries, d.Delivery)
		}
	}
	return rows, deliveries
}

// logSoFar returns the log of the message's run, or "". The lock prevents the run's Call from serving another message meanwhile.
func (d *delivery) logSoFar() (log string, started time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.running == nil {
		return "", time.Time{}
	}
	return d.running.LogSoFar()
}
