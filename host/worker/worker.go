// Package worker takes the messages of a host's queues to their end: it receives them under a
// lease, runs their handlers, decides what becomes of each, and settles it with the broker.
//
// attempt.go follows one message from top to bottom. The other files hold what it calls on the way:
// queue.go receives, lease.go renews, the waiting room (host/internal/admit) holds back what may not run yet,
// settle.go talks to the broker, report.go records what happened.
package worker

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/events"
	"github.com/guesthand/guesthand/host/internal/admit"
	"github.com/guesthand/guesthand/host/internal/admit/merge"
	"github.com/guesthand/guesthand/host/internal/cohort"
	"github.com/guesthand/guesthand/host/internal/kept"
	"github.com/guesthand/guesthand/host/internal/outbound/resources"
	"github.com/guesthand/guesthand/host/internal/tree"
	"github.com/guesthand/guesthand/host/journal"
	"github.com/guesthand/guesthand/host/ledger"
	"github.com/guesthand/guesthand/host/limit"
	"github.com/guesthand/guesthand/host/metrics"
	"github.com/guesthand/guesthand/host/plugindir"
	"github.com/guesthand/guesthand/host/records"
	"github.com/guesthand/guesthand/host/tracing"
)

// Options is what a Worker needs from its host.
type Options struct {
	Name    string // of this process, in dead letters, ledger and logs
	Config  func() *config.Config
	Plugins *plugindir.Directory
	Pauses  *Pauses
	Events  *events.Events
	Metrics *metrics.Metrics
	Ledger  *ledger.Ledger  // nil records nothing
	Tracer  *tracing.Tracer // nil traces nothing
	Records *records.Store  // of handlers with a record key
	Logger  *slog.Logger
	// Resources has what handlers share, such as databases.
	Resources resources.Set
	// Bucket returns the values of a handler that runs for this queue, nil if it was granted none.
	Bucket func(queue string, h *config.Handler) drivers.Bucket
	// Journals returns where the journals of durable handlers are, for messages of this queue.
	Journals func(queue string) (*journal.Store, error)
	// Limits returns this host's part in the limits of a queue's messages.
	Limits func(queue string) *limit.Limiter
	// Merges returns where hosts agree on the unique and debounced messages of a queue. If it is nil, every message runs.
	Merges func(queue string) *merge.Store
	// Cohorts returns the store that has the cohorts of a queue, or nil. It may be nil itself.
	Cohorts func(queue string) *cohort.Store
	// Kept returns the store that keeps the results of a queue for their senders, or nil. It may be nil itself.
	Kept func(queue string) *kept.Store
	// OnCohorts is called when a message has opened cohorts, before it is settled. After an error it is called again. It may be nil.
	OnCohorts func(ctx context.Context, queue string, d *drivers.Delivery, ids []string) error
	// Counters returns where the follow-up messages of a queue's trees are counted. If it is nil, this worker counts alone.
	Counters func(queue string) *tree.Counters
	// Results has the result backend of each queue that names one.
	Results map[string]drivers.ResultStore
	// OnEnd is called for each message that has ended, with the outcome and settlement of its last run.
	OnEnd func(queue string, d *drivers.Delivery, outcome, settlement string)
}

// Worker runs the messages of all queues of one host. Its methods may be called concurrently.
type Worker struct {
	Options
	queues   map[string]*queue
	outbox   outbox
	rooms    *admit.Host
	counters *tree.Counters // without Options.Counters
	once     onceLog
	lines    lineLog
	settled  atomic.Int64
	failing  sync.Mutex // held while failures is changed
	failures sync.Map   // the most recent Failure by job
}

// Failure is how a run failed.
type Failure struct {
	Text string
	At   time.Time
	// Retried is how many of the latest runs in a row failed and will be retried. The first of them ended at Since.
	Retried int
	Since   time.Time
}

// Marks are the messages of a broker's queues that were cancelled and must end at their next delivery.
type Marks interface {
	Has(queue, id string) bool
	// Done notes that the message has ended here, so that its mark can go.
	Done(queue, id string)
}

// New returns a worker without queues. Add gives it some, before Run.
func New(o Options) *Worker {
	w := &Worker{Options: o, queues: map[string]*queue{}, outbox: outbox{}, rooms: admit.NewHost(), counters: tree.New(nil)}
	if len(o.Resources) > 0 {
		w.rooms.Rules = []admit.Rule{w.seatRule}
	}
	if o.Merges != nil {
		w.rooms.Early = []admit.Rule{mergeRule(false)}
		w.rooms.Rules = append(w.rooms.Rules, mergeRule(true))
	}
	return w
}

// Add gives the worker an open queue.
func (w *Worker) Add(ctx context.Context, c config.Queue, dq drivers.Queue, marks Marks) error {
	w.queues[c.Name] = newQueue(w, c, dq, marks)
	w.outbox.add(c.Name, w.Config().Brokers[c.Broker].Kind.System, w.Metered(c.Name), w.queues[c.Name].cohorts)
	return w.queues[c.Name].room.OpenFair(ctx, c, dq)
}

// Run works until ctx ends. Then it stops receiving, gives back what has not started, lets runs finish for the
// configured drain time, interrupts the rest and settles.
func (w *Worker) Run(ctx context.Context) {
	var running sync.WaitGroup
	for _, q := range w.queues {
		running.Go(func() { q.run(ctx) })
	}
	running.Wait()
}

// Close waits for the last settlements, or gives them up after a bounded time. Run must have returned.
func (w *Worker) Close() {
	for _, q := range w.queues {
		q.settle.close()
	}
}

// Settled returns how many runs have ended and been settled, or given up, since the start.
func (w *Worker) Settled() int64 { return w.settled.Load() }

// LastFailure returns the most recent failed run of a job, and false if none has failed.
func (w *Worker) LastFailure(job string) (Failure, bool) {
	f, ok := w.failures.Load(job)
	if !ok {
		return Failure{}, false
	}
	return f.(Failure), true
}

// QueueInfo returns what the broker of a queue can do.
func (w *Worker) QueueInfo(queue string) drivers.Info { return w.queues[queue].driver.Info() }

// QueueMetrics returns the counts of a queue since the start.
func (w *Worker) QueueMetrics(queue string) *metrics.Queue { return w.queues[queue].metrics }
