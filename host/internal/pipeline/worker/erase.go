package worker

import "github.com/guesthand/guesthand/host/internal/pipeline/stage"

// ForgetJob ends the pause that a job's handler has asked for, and forgets its last failure.
func (w *Worker) ForgetJob(job string) {
	w.rooms.Resume(job)
	w.ForgetFailure(job)
}

// ForgetFailure forgets the last failure of a job.
func (w *Worker) ForgetFailure(job string) {
	w.failing.Lock()
	defer w.failing.Unlock()
	w.failures.Delete(job)
}

// ForgetCustomer forgets the messages of a customer that this host has put back.
func (w *Worker) ForgetCustomer(customer string) {
	for _, q := range w.queues {
		q.room.ForgetCustomer(customer)
	}
}

// StageQueues returns the queues as the stages see them, by name. The caller must not change the map.
func (w *Worker) StageQueues() map[string]*stage.Queue { return w.host.Queues }
