// Package operations has what operators do to messages, with or without a running host: send, list, promote, cancel, pause, signal
// and replay. Package host forwards to it.
package operations

import (
	"cmp"
	"context"
	"crypto/rand"
	"log/slog"
	"sync"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/features"
	"github.com/guesthand/guesthand/host/internal/features/cohorts"
	"github.com/guesthand/guesthand/host/internal/features/customers"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
	"github.com/guesthand/guesthand/host/internal/features/quota"
	"github.com/guesthand/guesthand/host/internal/features/results"
	"github.com/guesthand/guesthand/host/internal/fleet/brokers"
	"github.com/guesthand/guesthand/host/internal/fleet/dead"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/fleet/peers"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
	"github.com/guesthand/guesthand/host/internal/store/fill"
	"github.com/guesthand/guesthand/host/internal/store/membership"
	"github.com/guesthand/guesthand/host/internal/store/problems"
	"github.com/guesthand/guesthand/host/internal/store/sharedlist"
)

// Operations works on brokers, the ledger and the features.
type Operations struct {
	Config    func() *config.Config
	Brokers   *brokers.Brokers
	Journals  *brokers.Journals
	Ledger    *ledger.Ledger
	Pauses    func() (*worker.Pauses, error)
	Peers     ask.Peers
	Lists     sharedlist.Set
	Boards    map[string]*sharedlist.List[peers.State] // by broker
	Batches   dead.Batches
	DeadTurns dead.Turns

	// These are nil if no host runs.
	Worker *worker.Worker
	Ends   *peers.Ends
	Stores *fill.Board

	features  feature.Site
	results   *results.Results
	cohorts   *cohorts.Cohorts
	quota     *quota.Quota
	customers *customers.Customers // nil for a command
	// sharedStates has the peers.State that was last read from each broker. It is empty if a host runs.
	sharedStates sync.Map
	censuses     peers.Censuses
}

// ForCommand returns the operations for a command while no host runs.
func ForCommand(c *config.Config, b *brokers.Brokers, l *ledger.Ledger) *Operations {
	o := &Operations{Config: func() *config.Config { return c }, Brokers: b, Ledger: l, Journals: brokers.NewJournals(b, c, b.Options.Logger, nil),
		Pauses: lazy.UntilSuccess(func() (*worker.Pauses, error) { return worker.OpenPauses(PausesFile(c)) })}
	o.JoinFleets(membership.Options{ID: rand.Text(), Name: b.Options.Worker, Logger: b.Options.Logger}, nil)
	if err := o.OpenFeatures(context.Background(), nil); err != nil {
		panic(err) // a feature must not fail for a command, so tests find it
	}
	return o
}

// OpenFeatures opens the list of features. running is nil for a command.
func (o *Operations) OpenFeatures(ctx context.Context, running *feature.Host) error {
	b := o.Brokers
	known := sync.OnceValue(func() *shipping.Owners { return o.ownersOnDisk(ctx) })
	if running != nil {
		known = func() *shipping.Owners { return &feature.Of[shipping.Shipper](o.Features()).Owners }
	}
	o.features = feature.Site{Name: b.Options.Worker, Config: o.Config, Log: o.Logger(), Peers: o.Peers, Known: b.Known, Queue: b.Queue,
		Declared: features.Stores(), Lists: &o.Lists,
		Bucket: func(broker string, o drivers.BucketOptions) feature.Bucket { return b.Bucket(broker, o) },
		Send:   o.SendMetered, Publish: o.publish, Lookup: o.Lookup, Stores: o.Stores, Host: running,
		Owners: func(job string) ownership.Owner { return known().Of(job) },
		Lives:  func(customer string) ownership.Life { return known().LifeOf(customer) }}
	err := features.All.Open(ctx, &o.features)
	o.results = feature.Of[results.Results](o.Features())
	o.cohorts = feature.Of[cohorts.Cohorts](o.Features())
	o.quota = feature.Of[quota.Quota](o.Features())
	o.customers = feature.Of[customers.Customers](o.Features())
	return err
}

// ownersOnDisk returns the owners of jobs for a command.
func (o *Operations) ownersOnDisk(ctx context.Context) *shipping.Owners {
	owners, err := shipping.OwnersOnDisk(ctx, o.Config())
	if err != nil {
		o.Logger().Warn("could not read who owns the handlers; messages count for the customers that they name", logkey.Error, err)
	}
	return owners
}

// Features returns the open features.
func (o *Operations) Features() feature.Parts { return o.features.Parts }

// OlderHosts lists the hosts that are too old for something that is in use. Only a running host knows what is.
func (o *Operations) OlderHosts(ctx context.Context) []problems.Problem {
	return o.features.OlderHosts(ctx)
}

// Name returns the name of this process.
func (o *Operations) Name() string { return o.Brokers.Options.Worker }

// Logger never returns nil.
func (o *Operations) Logger() *slog.Logger { return cmp.Or(o.Brokers.Options.Logger, slog.Default()) }

// Close stops all batches. For a command, it also closes the features.
func (o *Operations) Close() {
	o.Batches.Close()
	if o.features.Host != nil {
		return
	}
	if err := o.Features().Close(context.Background()); err != nil {
		o.Logger().Warn("could not close everything", logkey.Error, err)
	}
}
