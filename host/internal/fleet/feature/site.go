package feature

import (
	"context"
	"log/slog"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/config/resources"
	"github.com/guesthand/guesthand/host/internal/fleet/peers"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
	"github.com/guesthand/guesthand/host/internal/pipeline/durable"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/store/fill"
	"github.com/guesthand/guesthand/host/internal/store/limit"
	"github.com/guesthand/guesthand/host/internal/store/metrics"
	"github.com/guesthand/guesthand/host/internal/store/sharedlist"
)

// Site is what a feature may use of its host, or of a command while no host runs.
type Site struct {
	Name   string                // of this process
	Config func() *config.Config // returns the configuration in force
	Log    *slog.Logger
	// Peers are the other hosts. It has a fleet for each broker that keeps the values of a queue.
	Peers ask.Peers
	// Bucket returns a bucket at a broker, which is opened when it is first used.
	Bucket func(broker string, o drivers.BucketOptions) Bucket
	// Lists has the lists of which each host has a copy. The host reads and follows each list that a feature opens.
	Lists *sharedlist.Set
	// Known returns an error if the configuration has no such queue. Queue returns one, and opens it first if necessary.
	Known func(queue string) error
	Queue func(ctx context.Context, name string) (drivers.Queue, error)
	// Send sends messages as a producer does. Publish also allows the host's own headers, keeps no results, and may change ms.
	Send, Publish func(ctx context.Context, queue string, ms []drivers.Message) ([]drivers.Sent, error)
	// Lookup returns what finds runs and messages on all hosts. It must not be called by Feature.Open.
	Lookup func() peers.Lookup
	// Owners finds the customers of jobs, and Lives the lives of their names. They must not be called by Feature.Open.
	Owners ownership.Owners
	Lives  ownership.Lives
	// Declared has all stores: those of the host, and then those of the features.
	Declared []Store
	// Stores shows how full the stores are. It is nil for a command.
	Stores *fill.Board
	// Parts are the features that are open.
	Parts Parts
	// Host is nil for a command.
	Host *Host
}

// Bucket is a bucket with its optional interfaces, which return drivers.ErrUnsupported if the broker lacks them.
type Bucket interface {
	drivers.Bucket
	drivers.Replacer
	drivers.Clearer
	drivers.KeyLister
	drivers.Expirer
	drivers.Sizer
}

// Host is what only a running host has.
type Host struct {
	ID        string // unique for this process
	Metrics   *metrics.Metrics
	Resources resources.Set
	Limits    func(queue string) *limit.Limiter
	// Broker returns the driver of a broker, and opens it first if necessary.
	Broker func(ctx context.Context, name string) (drivers.Driver, error)
	// Worker returns nil until all features are open.
	Worker func() *worker.Worker
	// Engine and Plugins are the host's options for the feature that loads the handlers.
	Engine    engine.Options
	Plugins   plugindir.Options
	Leftovers Leftovers
	// Journals knows whether durable messages wait for another key.
	Journals *durable.Watch
	// LastVersion returns the digest of the module that a durable message last ran on, or "".
	LastVersion func(context.Context, *stage.Attempt) (string, error)
}

// Finder returns what finds the customers of messages.
func (s *Site) Finder() ownership.Finder { return ownership.Finder{Owners: s.Owners, Lives: s.Lives} }

// CheckProduced refuses a message from outside that has the host's own headers, or a job that its queue does not serve.
func (s *Site) CheckProduced(queue string, m drivers.Message) error {
	if q := s.Config().Queues[queue]; m.Job != "" {
		if err := q.CheckJob(m.Job); err != nil {
			return err
		}
	}
	return m.Headers.CheckProducer()
}

// CommonBroker returns the broker that keeps the values of all queues, or "" if there is none.
func (s *Site) CommonBroker() string {
	for broker := range s.Peers.Fleets {
		if len(s.Peers.Fleets) == 1 && !s.Config().Brokers[broker].NeedsStore() {
			return broker
		}
	}
	return ""
}

// Leftovers reaches what a host keeps of jobs and messages outside its features.
type Leftovers struct {
	// Dead and Resume are those of host.Service.
	Dead   func(ctx context.Context, queue string) (drivers.DeadLetters, error)
	Resume func(context.Context, worker.Pause) error
	// EraseJournal deletes the journal of a dead letter, if it has one.
	EraseJournal func(ctx context.Context, queue string, l drivers.DeadLetter) error
	// ForgetCauses drops what this host has read of dead letters that may be a customer's.
	ForgetCauses func(customer string)
}
