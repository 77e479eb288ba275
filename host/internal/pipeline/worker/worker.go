// Package worker handles the messages of a host's queues from start to end: it receives each message under a lease, runs its
// handler, asks the policy what becomes of the message, and settles it with the broker.
//
// The worker knows no feature, such as canaries or durable runs. Features act on a message through the list of stages that the
// worker is given; see package stage. attempt.go has a map of one message's way.
package worker

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/events"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/admit"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/sandbox/tracing"
	"github.com/guesthand/guesthand/host/internal/store/limit"
	"github.com/guesthand/guesthand/host/internal/store/metrics"
)

// Options is what a Worker needs from its host.
type Options struct {
	Name    string // identifies this process in dead letters, the ledger and logs
	Config  func() *config.Config
	Plugins *plugindir.Directory
	Stages  stage.List
	Pauses  *Pauses
	Events  *events.Events
	Metrics *metrics.Metrics
	Ledger  *ledger.Ledger  // if it is nil, no run is recorded
	Tracer  *tracing.Tracer // if it is nil, no message is traced
	Logger  *slog.Logger
	Memory  *admit.Memory // if it is nil, only their number bounds the messages that the worker holds
	// Customers is stage.Host.Customers.
	Customers func(job string) string
	Past      stage.Past
	// Withheld reports whether the messages of a job must wait, because this host cannot know its handler. May be nil.
	Withheld func(job string) bool
	// Bucket returns the key-value bucket of a handler that runs for a queue, or nil if the handler may not store values.
	Bucket func(queue string, h *config.Handler) drivers.Bucket
	// Limits returns the limiter through which this host keeps the limits that all hosts share for a queue's messages.
	Limits func(queue string) *limit.Limiter
	// OnEnd is called for each message that is finished, with the outcome and the settlement of its last attempt.
	OnEnd func(queue string, d *drivers.Delivery, outcome, settlement string)
}

// Worker runs the messages of all queues of one host. Its methods may be called concurrently.
type Worker struct {
	Options
	queues   map[string]*queue
	host     stage.Host   // the part of the worker that stages see
	runner   stage.Runner // runs a handler through all stages
	rooms    *admit.Host
	warnings warningLimiter
	runLines lineLimiter
	settled  atomic.Int64
	failing  sync.Mutex // is held while failures is changed
	failures sync.Map   // has the Failure of each job
}

// Failure describes the most recent failed run of a job.
type Failure struct {
	Text string
	At   time.Time
	// Retried is how many of the job's latest runs have failed in a row and will be retried. The first of these runs ended at Since.
	Retried int
	Since   time.Time
}

// New returns a worker without queues. Call Add for each queue, and then Run.
func New(o Options) *Worker {
	w := &Worker{Options: o, queues: map[string]*queue{}, rooms: admit.NewHost(), runner: o.Stages.Wrap(runModule),
		host: stage.Host{Name: o.Name, Config: o.Config, Plugins: o.Plugins, Stages: o.Stages, Queues: map[string]*stage.Queue{},
			Customers: o.Customers, Past: o.Past}}
	w.rooms.Memory = cmp.Or(o.Memory, w.rooms.Memory)
	for i, s := range o.Stages {
		if s.EarlyRule != nil {
			w.rooms.Early = append(w.rooms.Early, roomRule(i, s.EarlyRule))
		}
		if s.Rule != nil {
			w.rooms.Rules = append(w.rooms.Rules, roomRule(i, s.Rule))
		}
	}
	return w
}

// Add gives the worker an open queue.
func (w *Worker) Add(ctx context.Context, c config.Queue, driver drivers.Queue, marks Marks) error {
	q := newQueue(w, c, driver, marks)
	w.queues[c.Name] = q
	w.host.Queues[c.Name] = &q.Queue
	if err := q.room.OpenFair(ctx, c, driver); err != nil {
		return err
	}
	metrics.WatchWaits(w.Metrics, c.Name, q.waits)
	return nil
}

// Run works until ctx ends. Then it stops receiving, and puts back the messages whose runs have not begun. It lets runs finish
// for the configured drain time, interrupts the remaining runs, and settles their messages.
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
		q.settler.close()
	}
}

// Settled returns how many attempts have ended since the start, whether or not the broker has confirmed their settlements.
func (w *Worker) Settled() int64 { return w.settled.Load() }

// LastFailure returns the most recent failed run of a job. It returns false if no run of the job has failed.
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
