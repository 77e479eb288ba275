package host

import (
	"context"
	"errors"
	"net/http"
	"strings"

	"github.com/guesthand/guesthand/host/events"
	"github.com/guesthand/guesthand/host/metrics"
)

// Metrics returns the handler for Prometheus' scrapes.
func (h *Host) Metrics() http.Handler { return h.metrics.Handler() }

// Refused counts an API request that was refused for this reason.
func (h *Host) Refused(reason string) { h.metrics.Refused(reason) }

// Settled returns how many runs have ended and been settled, or given up, since the start.
func (h *Host) Settled() int64 { return h.worker.Settled() }

// openMetrics connects the metrics to the host, and creates the counters that need no module.
func (h *Host) openMetrics() {
	h.metrics.Watch(scraped{h})
	h.metrics.WatchDatabases(h.databaseStates)
	h.metrics.ExpectEvents(events.Dead, events.Rejected, events.Stalled, events.Reloaded, events.LeaseLost, events.Cancelled)
	h.expectRuns(metrics.Unknown)
}

// expectRuns creates the counters of a job on all queues that can have it.
func (h *Host) expectRuns(job string) {
	var queues []string
	for name, q := range h.Config().Queues {
		if q.Handler == "" || q.Handler == job {
			queues = append(queues, name)
		}
	}
	h.metrics.Expect(job, queues)
}

func (h *Host) databaseStates() []metrics.DatabaseState {
	states := make([]metrics.DatabaseState, len(h.resources))
	for i, db := range h.resources {
		s := db.State()
		states[i] = metrics.DatabaseState{Database: db.Name, Size: s.Size, InUse: s.InUse, Idle: s.Idle, Waiting: s.Waiting,
			Healthy: len(s.Problems) == 0}
	}
	return states
}

// scraped implements metrics.Source.
type scraped struct{ *Host }

// QueueStates implements metrics.Source.
func (s scraped) QueueStates(ctx context.Context) []metrics.QueueState {
	all, away := s.brokerStates(ctx)
	states := make([]metrics.QueueState, len(all))
	for i, q := range all {
		states[i] = metrics.QueueState{Queue: q.Queue, Depth: q.Depth, InFlight: q.InFlight, Delayed: q.Delayed,
			Dead: q.Dead, Oldest: q.Oldest, Stuck: s.isStuck(q.Queue, away)}
		if q.Error != "" {
			states[i] = metrics.QueueState{Queue: q.Queue, Err: errors.New(q.Error)}
		}
	}
	return states
}

// HandlerStates implements metrics.Source.
func (s scraped) HandlerStates() []metrics.HandlerState {
	all := s.plugins.Status()
	states := make([]metrics.HandlerState, len(all))
	for i, p := range all {
		states[i] = metrics.HandlerState{Job: p.Job, State: strings.ToLower(p.State.String()), Dialect: string(p.Dialect),
			Instances: string(p.Instances), Digest: p.Digest}
	}
	return states
}

// LedgerDropped implements metrics.Source.
func (s scraped) LedgerDropped() int64 {
	successes, others := s.ledger.Dropped()
	return int64(successes + others)
}
