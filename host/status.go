package host

import (
	"context"
	"net/http"

	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/features/usage"
	"github.com/guesthand/guesthand/host/internal/features/usage/meter"
	"github.com/guesthand/guesthand/host/internal/features/webhooks"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/fleet/peers"
	"github.com/guesthand/guesthand/host/internal/operations/status"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

// The fields of these types are those of /v1/overview in docs/reference/api.md.
type (
	// Overview is what the page shows first. Its figures of other hosts are a few seconds old.
	Overview = status.Overview
	// QueueOverview is a queue with what the hosts run of it.
	QueueOverview = status.QueueOverview
	// HostOverview is the short form of a HostStatus.
	HostOverview = status.HostOverview
	// ModuleOverview says on how many hosts a version of a job serves.
	ModuleOverview = status.ModuleOverview
	// HandlerOverview is a handler with its most recent failed run on any host.
	HandlerOverview = status.HandlerOverview
)

// Overview returns how everything stands now. Brokers are asked at most every two seconds, however many callers there are.
func (h *Host) Overview(ctx context.Context) Overview { return h.status.Overview(ctx) }

// Queues implements Service. If a broker does not answer, its queues carry the error; the other queues are still listed.
func (o *Operations) Queues(ctx context.Context) ([]QueueStatus, error) { return o.ops.Queues(ctx) }

// Hosts implements Service.
func (h *Host) Hosts(ctx context.Context) (Gathered[HostStatus], error) {
	return peers.Hosts(ctx, h.ops.Peers, h.status.Report())
}

// Hosts implements Service.
func (o *Operations) Hosts(ctx context.Context) (Gathered[HostStatus], error) {
	return peers.Hosts(ctx, o.ops.Peers)
}

// Handlers implements Service.
func (o *Operations) Handlers(context.Context) ([]plugindir.Status, error) { return nil, nil }

// Metrics returns the handler for Prometheus' scrapes.
func (h *Host) Metrics() http.Handler { return h.status.Metrics.Handler() }

// Refused counts an API request that was refused for this reason.
func (h *Host) Refused(reason string) { h.status.Metrics.Refused(reason) }

// Settled returns how many runs have ended and been settled, or given up, since the start.
func (h *Host) Settled() int64 { return h.ops.Worker.Settled() }

// Handlers implements Service.
func (h *Host) Handlers(context.Context) ([]plugindir.Status, error) { return h.plugins.Status(), nil }

// Alive returns an error if the host hangs, whatever brokers and handlers do.
func (h *Host) Alive() error { return h.ops.Worker.Alive() }

// Unready lists why this host should get no work now: a broker does not answer, a queue has no handler, or the host is
// stopping. The list is empty if the host is ready.
func (h *Host) Unready(ctx context.Context) []string {
	return h.status.Unready(h.ops.Brokers.Ping(ctx))
}

// UnreadyForWebhooks is Unready for the listener that takes only webhooks. Of the brokers, only those of their queues count. All hosts
// share the store, so a load balancer would else drop them all while they can still take events.
func (h *Host) UnreadyForWebhooks(ctx context.Context) []string {
	return h.status.Unready(h.ops.Brokers.PingSome(ctx, webhooks.Brokers(h.Config())))
}

// Usage adds up the processor time of handlers on all hosts, for the API and the commands. Its types are internal, and may change.
func (o *Operations) Usage(ctx context.Context, q meter.Query) (meter.Report, error) {
	return feature.Of[usage.Usage](o.Features()).Report(ctx, q)
}

type (
	// Problem is something that a person should look at. Its fields are those of /v1/problems in docs/reference/api.md.
	Problem = problems.Problem
	// ProblemKind says what is wrong.
	ProblemKind = problems.ProblemKind
)

// The kinds of problems.
const (
	NoHost      = problems.NoHost      // no host runs on the data directory
	HostAway    = problems.HostAway    // another host does not answer
	BrokerAway  = problems.BrokerAway  // a broker does not answer
	Database    = problems.Database    // a database of handlers does not answer, is slow, or lacks what they need
	Stuck       = problems.Stuck       // a broker answers, but messages do not get on
	Broken      = problems.Broken      // the newest module of a job cannot be used
	Deployed    = problems.Deployed    // the store has a wrong record of a deploy, or a file is ignored in favour of one
	Split       = problems.Split       // hosts that share a queue keep serving different versions of a job
	NoHandler   = problems.NoHandler   // messages wait for a job that has no handler
	Failing     = problems.Failing     // all recent runs of a job failed, and their messages wait for a retry
	Interrupted = problems.Interrupted // messages start again and again, because their runs are cut off
	Refused     = problems.Refused     // runs succeed although the host has refused a part of their work
	Unscheduled = problems.Unscheduled // a program has a periodic job that no schedule starts
	DeadLetter  = problems.DeadLetter  // dead letters with one cause
	Starting    = problems.Starting    // a job spends most of its time on starting instances
	Paused      = problems.Paused      // a person paused a queue or job, without an end
)

// Problems implements Service.
func (o *Operations) Problems(ctx context.Context) ([]Problem, error) {
	return status.WithoutHost(ctx, o.ops)
}

// Acknowledge ends a problem that lies in the past, on all hosts, until it happens again. It returns the problem.
func (h *Host) Acknowledge(ctx context.Context, id string) (Problem, error) {
	return h.status.Acknowledge(ctx, id)
}

// Problems implements Service.
func (h *Host) Problems(ctx context.Context) ([]Problem, error) { return h.status.Problems(ctx) }
