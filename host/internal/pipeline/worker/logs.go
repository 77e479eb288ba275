package worker

import (
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/logtext"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// RunningLogs returns a row for each run in progress that has logged something, and has the filter's queue, job, id and customer.
// Such a row counts as finished now.
func (w *Worker) RunningLogs(f ledger.Filter) (rows []ledger.Row) {
	for _, q := range w.queues {
		for _, run := range q.runningLogs(f) { // this is outside the lock, because the customer and the mask may parse JSON
			row := run.row
			row.Customer = q.Customer(run.message)
			if f.Customer == "" || f.Customer == row.Customer {
				row.Log = w.Stages.MaskLog(run.handler, run.message, row.Log)
				rows = append(rows, row)
			}
		}
	}
	return rows
}

// runningLog is a run in progress. Its row has no customer yet, and the log is not masked yet.
type runningLog struct {
	row     ledger.Row
	message *drivers.Delivery
	handler *config.Handler
}

func (q *queue) runningLogs(f ledger.Filter) (all []runningLog) {
	q.leases.mu.Lock()
	defer q.leases.mu.Unlock()
	for d := q.leases.head.next; d != &q.leases.head; d = d.next {
		w := q.describe(d)
		if w.Why != WhyRunning || !w.Matches(f) {
			continue
		}
		if log, started, handler := d.logSoFar(); log != "" {
			row := ledger.Row{ID: w.ID, Queue: w.Queue, Job: w.Job, Attempt: w.Attempt, Outcome: logtext.Running,
				Log: log, Started: started, Finished: time.Now(), Worker: w.Worker}
			all = append(all, runningLog{row, d.Delivery, handler})
		}
	}
	return all
}

// logSoFar returns the log of the message's run, or "". The lock prevents the run's Call from serving another message meanwhile.
func (d *delivery) logSoFar() (log string, started time.Time, h *config.Handler) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.running != nil {
		log, started = d.running.LogSoFar()
	}
	return log, started, d.handler
}
