// Package worker is kept only for compatibility, and for the types that the methods of host.Service return. To run messages,
// use package host.
package worker

import (
	"context"
	"log/slog"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/events"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/config/records"
	"github.com/guesthand/guesthand/host/internal/config/resources"
	"github.com/guesthand/guesthand/host/internal/features/cohorts/cohortstage"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/admit"
	"github.com/guesthand/guesthand/host/internal/pipeline/admit/merge"
	"github.com/guesthand/guesthand/host/internal/pipeline/celeryresults"
	"github.com/guesthand/guesthand/host/internal/pipeline/resultstore"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage/builtin"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
	"github.com/guesthand/guesthand/host/internal/sandbox/journal"
	"github.com/guesthand/guesthand/host/internal/sandbox/tracing"
	"github.com/guesthand/guesthand/host/internal/store/cohort"
	"github.com/guesthand/guesthand/host/internal/store/health"
	"github.com/guesthand/guesthand/host/internal/store/limit"
	"github.com/guesthand/guesthand/host/internal/store/metrics"
)

// Options is what a Worker needs from its host.
type Options struct {
	Name    string // identifies this process in dead letters, the ledger and logs
	Config  func() *config.Config
	Plugins *plugindir.Directory
	Pauses  *Pauses
	Events  *events.Events
	Metrics *metrics.Metrics
	Ledger  *ledger.Ledger  // if it is nil, no run is recorded
	Tracer  *tracing.Tracer // if it is nil, no message is traced
	Records *records.Store  // stores the runs of handlers with the key record
	Logger  *slog.Logger
	// Resources has what handlers share, such as databases.
	Resources resources.Set
	// Bucket returns the key-value bucket of a handler that runs for a queue, or nil if the handler may not store values.
	Bucket func(queue string, h *config.Handler) drivers.Bucket
	// Journals returns the store with the journals of a queue's durable messages.
	Journals func(queue string) (*journal.Store, error)
	// Limits returns the limiter through which this host keeps the limits that all hosts share for a queue's messages.
	Limits func(queue string) *limit.Limiter
	// Merges returns where hosts agree on the unique and debounced messages of a queue. If Merges is nil, every message runs.
	Merges func(queue string) *merge.Store
	// Cohorts returns the store that has the cohorts of a queue, or nil. Cohorts may be nil itself.
	Cohorts func(queue string) *cohort.Store
	// Results has Celery's result backend for each queue that names one.
	Results map[string]drivers.ResultStore
	// OnEnd is called for each message that is finished, with the outcome and the settlement of its last attempt.
	OnEnd func(queue string, d *drivers.Delivery, outcome, settlement string)
}

// Worker runs the messages of all queues of one host. Its methods may be called concurrently.
type Worker struct {
	Options
	inner *worker.Worker // not embedded, so that its later methods do not become public
}

// New returns a worker without queues. Call Add for each queue, and then Run.
func New(o Options) *Worker {
	cohorts := &cohortstage.Cohorts{StoreOf: o.Cohorts}
	stages := builtin.New(builtin.Stores{Resources: o.Resources, Celery: celeryresults.New(o.Results), Journals: o.Journals,
		Merges: o.Merges, Records: o.Records}).With(cohorts.Stage(), resultstore.Stage(nil))
	return &Worker{o, worker.New(worker.Options{Name: o.Name, Config: o.Config, Plugins: o.Plugins, Stages: stages, Pauses: o.Pauses,
		Events: o.Events, Metrics: o.Metrics, Ledger: o.Ledger, Tracer: o.Tracer, Logger: o.Logger, Bucket: o.Bucket, Limits: o.Limits,
		OnEnd: o.OnEnd})}
}

// Add gives the worker an open queue.
func (w *Worker) Add(ctx context.Context, c config.Queue, q drivers.Queue, marks Marks) error {
	return w.inner.Add(ctx, c, q, marks)
}

// Run works until ctx ends, and then drains the queues.
func (w *Worker) Run(ctx context.Context) { w.inner.Run(ctx) }

// Close waits for the last settlements, or gives them up after a bounded time. Run must have returned.
func (w *Worker) Close() { w.inner.Close() }

// Alive returns an error if the renewal of a queue's leases has stopped.
func (w *Worker) Alive() error { return w.inner.Alive() }

// Running returns how many runs are in progress.
func (w *Worker) Running() int { return w.inner.Running() }

// Settled returns how many attempts have ended since the start.
func (w *Worker) Settled() int64 { return w.inner.Settled() }

// LastFailure returns the most recent failed run of a job. It returns false if no run of the job has failed.
func (w *Worker) LastFailure(job string) (Failure, bool) { return w.inner.LastFailure(job) }

// HasHandler reports whether a handler can run the job now.
func (w *Worker) HasHandler(job string) bool { return w.inner.HasHandler(job) }

// QueueInfo returns what the broker of a queue can do.
func (w *Worker) QueueInfo(queue string) drivers.Info { return w.inner.QueueInfo(queue) }

// QueueMetrics returns the counts of a queue since the start.
func (w *Worker) QueueMetrics(queue string) *metrics.Queue { return w.inner.QueueMetrics(queue) }

// InFlight returns how many messages of a queue this host holds.
func (w *Worker) InFlight(queue string) int { return w.inner.InFlight(queue) }

// Held lists the messages that match a filter and that this host holds or has put back. ids has the ids of all held messages too.
func (w *Worker) Held(f ledger.Filter) (ids map[string]bool, all []Waiting) { return w.inner.Held(f) }

// Holds returns a copy of the message with this id, if this host holds it. Otherwise it returns nil.
func (w *Worker) Holds(queue, id string) *drivers.Delivery { return w.inner.Holds(queue, id) }

// Cancel stops the messages with this id that this host holds, whether or not they are running.
func (w *Worker) Cancel(queue, id string) []*Cancellation {
	return w.inner.Cancel(queue, worker.Target{ID: id})
}

// Cancelled reports messages that were cancelled while they waited at the broker. The broker has already removed them.
func (w *Worker) Cancelled(queue string, removed []*drivers.Delivery) {
	w.inner.Cancelled(queue, removed)
}

// WasCancelled reports whether a message was cancelled, and ends at its next delivery.
func (w *Worker) WasCancelled(queue, id string) bool { return w.inner.WasCancelled(queue, id) }

// Promoted tells the worker that an operator has ended a message's delay.
func (w *Worker) Promoted(queue, id string) { w.inner.Promoted(queue, id) }

// Filled tells the worker that messages were sent to these subqueues of a fair queue.
func (w *Worker) Filled(queue string, subqueues []string) { w.inner.Filled(queue, subqueues) }

// HandlerPauses lists the pauses that handlers have asked for. If job is not "", it lists only the pause of that job.
func (w *Worker) HandlerPauses(queue, job string) []Pause { return w.inner.HandlerPauses(queue, job) }

// ResumeHandler ends the pause that a handler has asked for. If job is "", it ends the pauses of all handlers.
func (w *Worker) ResumeHandler(job string) { w.inner.ResumeHandler(job) }

// Stops lists the steps of a queue that keep failing.
func (w *Worker) Stops(queue string) []health.Stop { return w.inner.Stops(queue) }

// Demand says whether a queue is waiting for messages.
func (w *Worker) Demand(queue string) health.Demand { return w.inner.Demand(queue) }

// Sends returns the meter for the messages that this host sends to a queue, or nil if there is no such queue.
func (w *Worker) Sends(queue string) *health.Meter { return w.inner.Sends(queue) }

// Metered returns a queue whose Send gives messages the priorities of their jobs, and updates the meter that Sends returns.
func (w *Worker) Metered(queue string) drivers.Queue { return w.inner.Metered(queue) }

// SetAside addresses the messages of customers with very many messages in ms to their subqueues, and returns these subqueues.
// It does nothing unless the queue is fair.
func SetAside(ctx context.Context, c config.Queue, q drivers.Queue, ms []drivers.Message) (used []string, err error) {
	return admit.SetAside(ctx, c, q, ms)
}
