// Package admin serves the host's HTTP API, health checks and dashboard, on a Unix socket in the data directory
// and on a network address. It also has the client with which commands use the API.
package admin

import (
	"context"
	"net/http"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/internal/config/records"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// Host is the part of a running host that the server uses.
type Host interface {
	host.Service
	// Unready returns the reasons why this host should get no work now, or nothing if it is ready.
	Unready(ctx context.Context) []string
	// Alive returns an error if one of the host's own loops is stuck. Problems of brokers and handlers do not
	// count.
	Alive() error
	// Refused counts a refused request. The reason is token, role, host, origin or site.
	Refused(reason string)
	// Metrics serves the metrics in Prometheus' text format.
	Metrics() http.Handler
	// Overview returns the current state of queues and handlers. It asks the brokers at most every two seconds.
	Overview(ctx context.Context) host.Overview
	// BatchLetters calls f for each dead letter of a batch that is still there. It fails if the batch has begun.
	BatchLetters(ctx context.Context, id string, f func(drivers.DeadLetter) error) error
	// History returns how runs ended over time, on all hosts.
	History(ctx context.Context, f ledger.HistoryFilter) (host.History, error)
	// Calls returns what the recorded and durable runs of a message asked and were answered.
	Calls(ctx context.Context, f ledger.Filter) (host.Gathered[records.Transcript], error)
	// Deploy makes a module the newest version of a job. It returns before the module is loaded.
	Deploy(job string, module []byte) error
	// GroupsBy reports whether the configuration tells the customers of a job apart by this header.
	GroupsBy(queue, job, header string) bool
	// Setup returns the effective settings of queues and handlers.
	Setup() host.Setup
}
