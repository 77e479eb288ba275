package host

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/fleet"
	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/config/whose"
	"github.com/guesthand/guesthand/host/internal/features"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
	"github.com/guesthand/guesthand/host/internal/features/quota"
	"github.com/guesthand/guesthand/host/internal/features/results"
	"github.com/guesthand/guesthand/host/internal/fleet/dead"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/fleet/peers"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/admit"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
	"github.com/guesthand/guesthand/host/internal/store/fill"
	"github.com/guesthand/guesthand/host/logkey"
	"github.com/guesthand/guesthand/host/plugindir"
)

// Operations implements Service on brokers and ledger, with or without a running host.
type Operations struct {
	config   func() *config.Config
	brokers  *Brokers
	ledger   *ledger.Ledger
	pauses   func() (*worker.Pauses, error)
	worker   *worker.Worker // nil if no host runs
	peers    ask.Peers
	journals *journals
	batches  dead.Batches
	features feature.Site
	results  *results.Results
	quota    *quota.Quota
	owners   whose.Owners
	ends     *peers.Ends // nil if no host runs
	stores   *fill.Board // nil if no host runs
	// markGauges count the cancellations that found no room, by broker. It is nil if no host runs.
	markGauges map[string]*fill.Gauge
	// sharedStates has the peers.State that was last read from each broker. It is empty if a host runs.
	sharedStates sync.Map
}

var _ Service = (*Operations)(nil)

// NewOperations returns the operations for commands while no host runs.
func NewOperations(c *config.Config, b *Brokers, l *ledger.Ledger) *Operations {
	o := &Operations{config: func() *config.Config { return c }, brokers: b, ledger: l, journals: newJournals(b, c, b.options.Logger, nil),
		pauses: lazy.UntilSuccess(func() (*worker.Pauses, error) { return worker.OpenPauses(pausesFile(c)) })}
	o.peers.Config = o.config
	o.peers.Fleets = newFleets(c, b, fleet.Options{ID: rand.Text(), Name: b.options.Worker, Logger: b.options.Logger},
		func(broker string, s peers.State) error {
			o.sharedStates.Store(broker, s)
			return o.sharePauses(broker, s.Pauses)
		})
	if err := o.openFeatures(context.Background(), nil); err != nil {
		panic(err) // a feature must not fail for a command, so tests find it
	}
	return o
}

// openFeatures opens the list of features. running is nil for a command.
func (o *Operations) openFeatures(ctx context.Context, running *feature.Host) error {
	b := o.brokers
	known := sync.OnceValue(func() *shipping.Owners { return o.ownersOnDisk(ctx) })
	if running != nil {
		known = func() *shipping.Owners { return &feature.Of[shipping.Shipper](o.Features()).Owners }
	}
	o.owners = func(job string) whose.Owner { return known().Of(job) }
	o.features = feature.Site{Name: b.options.Worker, Config: o.config, Log: o.logger(), Peers: o.peers, Known: b.known, Queue: b.Queue,
		Bucket: func(broker string, o drivers.BucketOptions) feature.Bucket { return b.bucket(broker, o) },
		Send:   o.sendMetered, Publish: o.publish, Lookup: o.lookup, Owners: o.owners, Stores: o.stores, Host: running}
	err := features.All.Open(ctx, &o.features)
	o.results = feature.Of[results.Results](o.Features())
	o.quota = feature.Of[quota.Quota](o.Features())
	return err
}

// ownersOnDisk returns the owners of jobs for a command.
func (o *Operations) ownersOnDisk(ctx context.Context) *shipping.Owners {
	owners, err := shipping.OwnersOnDisk(ctx, o.config())
	if err != nil {
		o.logger().Warn("could not read who owns the handlers; messages count for the customers that they name", logkey.Error, err)
	}
	return owners
}

// Features is for package admin, whose routes use the open features. Its type is internal, and may change.
func (o *Operations) Features() feature.Parts { return o.features.Parts }

func (o *Operations) logger() *slog.Logger { return cmp.Or(o.brokers.options.Logger, slog.Default()) }

// Close stops all batches, and closes the stores of results. It does not close brokers and ledger, and leaves the stores of a Host
// to Host.Close.
func (o *Operations) Close() {
	o.batches.Close()
	if o.features.Host != nil {
		return
	}
	if err := o.Features().Close(context.Background()); err != nil {
		o.logger().Warn("could not close everything", logkey.Error, err)
	}
}

// Send implements Service.
func (o *Operations) Send(ctx context.Context, queue string, ms []drivers.Message) ([]drivers.Sent, error) {
	return o.quota.Send(ctx, queue, ms, o.results.Send)
}

// publish sends messages that may have the host's own headers. It may change ms.
func (o *Operations) publish(ctx context.Context, queue string, ms []drivers.Message) ([]drivers.Sent, error) {
	q, err := o.brokers.Queue(ctx, queue)
	if err != nil {
		return nil, err
	}
	ms = admit.WithPriorities(o.config(), queue, ms)
	subqueues, err := admit.SetAside(ctx, o.config().Queues[queue], q, ms)
	if err != nil {
		return nil, err
	}
	sent := q.Send(ctx, ms)
	if o.worker != nil {
		o.worker.Filled(queue, subqueues)
	}
	return sent, nil
}

// MaxPayload returns the largest payload that a queue's broker takes, in bytes, or 0 if that is not known.
func (o *Operations) MaxPayload(ctx context.Context, queue string) (int, error) {
	q, err := o.brokers.Queue(ctx, queue)
	if err != nil {
		return 0, err
	}
	return q.Info().MaxPayload, nil
}

// Queues implements Service. If a broker does not answer, its queues carry the error; the other queues are still
// listed.
func (o *Operations) Queues(ctx context.Context) ([]QueueStatus, error) {
	out := o.countAll(ctx)
	return out, o.addPauses(out)
}

// countBudget is how long brokers may take to count their messages.
const countBudget = 5 * time.Second

// countAll asks all brokers at once for the counts of their queues.
func (o *Operations) countAll(ctx context.Context) []QueueStatus {
	c := o.config()
	names := slices.Sorted(maps.Keys(c.Queues))
	out := make([]QueueStatus, len(names))
	ctx, cancel := context.WithTimeout(ctx, countBudget)
	defer cancel()
	var counting sync.WaitGroup
	for i, name := range names {
		counting.Go(func() {
			broker := c.Queues[name].Broker
			s := QueueStatus{Queue: name, Broker: broker, Driver: c.Brokers[broker].Driver}
			n, err := o.count(ctx, name)
			if err == nil {
				err = o.readPauses(ctx, name)
			}
			if err != nil {
				s.Error = err.Error()
			}
			s.Depth, s.InFlight, s.Delayed, s.Dead, s.Oldest = n.Depth, n.InFlight, n.Delayed, n.Dead, n.Oldest
			if o.worker != nil { // after the counts: a message that the broker no longer counts is here or in the ledger
				s.Here = o.worker.InFlight(name)
			}
			out[i] = s
		})
	}
	counting.Wait()
	return out
}

func (o *Operations) count(ctx context.Context, queue string) (drivers.Counts, error) {
	q, err := o.brokers.Queue(ctx, queue)
	if err != nil {
		return drivers.Counts{}, err
	}
	return q.Counts(ctx)
}

// Handlers implements Service.
func (o *Operations) Handlers(context.Context) ([]plugindir.Status, error) { return nil, nil }

// Promote implements Service.
func (o *Operations) Promote(ctx context.Context, queue, id string) error {
	return o.PromoteTarget(ctx, queue, Target{ID: id})
}

// PromoteTarget is Promote for the messages that t selects.
func (o *Operations) PromoteTarget(ctx context.Context, queue string, t Target) error {
	q, err := o.brokers.Queue(ctx, queue)
	if err != nil {
		return err
	}
	return o.promote(ctx, o.finderOf(q, queue, t), queue, t.ID, time.Time{})
}

// promote starts the delayed messages now that f finds. f is nil if the broker finds none. enqueued may be zero.
func (o *Operations) promote(ctx context.Context, f drivers.Finder, queue, id string, enqueued time.Time) (err error) {
	if f == nil {
		return fmt.Errorf("the broker of queue %s cannot find a waiting message by its id, so it runs at its own time: %w",
			queue, drivers.ErrUnsupported)
	}
	if timed, ok := f.(drivers.TimedFinder); ok && !enqueued.IsZero() {
		_, err = timed.PromoteEnqueued(ctx, id, enqueued)
	} else {
		_, err = f.PromoteWaiting(ctx, id)
	}
	if err != nil {
		return fmt.Errorf("message %s does not wait in queue %s: %w", id, queue, err)
	}
	if o.worker != nil {
		o.worker.Promoted(queue, id)
	}
	return nil
}
