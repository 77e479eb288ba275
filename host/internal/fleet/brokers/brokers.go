// Package brokers opens the configured brokers, their queues and their buckets, as they are first needed.
package brokers

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/base/perms"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/fleet/dead"
	"github.com/guesthand/guesthand/host/internal/store/health"
)

var errVolatile = errors.New("it exists only inside a running host, and none runs on this data directory")

// UnreachableError is a broker that could not be opened.
type UnreachableError struct {
	Broker string
	Err    error
}

func (e *UnreachableError) Error() string { return fmt.Sprintf("broker %s: %v", e.Broker, e.Err) }
func (e *UnreachableError) Unwrap() error { return e.Err }

// Brokers opens the configured brokers and queues as they are first needed.
type Brokers struct {
	Options drivers.OpenOptions

	config  *config.Config
	queues  drivers.QueueOptions
	brokers map[string]*connection
	logins  atomic.Pointer[config.Config] // config with the logins of the last reload
	// reporters has the open queues that are a drivers.FaultReporter, by name. Reading it must not wait for a broker that hangs.
	reporters sync.Map
}

// connection is a broker with its open queues. Its lock is held while one of them is opened, so a broker that
// hangs blocks only its own callers.
type connection struct {
	mu     sync.Mutex
	driver drivers.Driver
	queues map[string]drivers.Queue
	Health // needs no lock
}

// Health has the signs that a broker answers but does not work.
type Health struct {
	Complaints                  health.Complaints // in the driver's log
	JournalReads, JournalWrites health.Meter
}

// New does no I/O yet. q applies to all queues.
func New(c *config.Config, o drivers.OpenOptions, q drivers.QueueOptions) *Brokers {
	b := &Brokers{config: c, Options: o, queues: q, brokers: map[string]*connection{}}
	b.logins.Store(c)
	for name := range c.Brokers {
		b.brokers[name] = &connection{queues: map[string]drivers.Queue{}}
	}
	return b
}

// Follow makes new connections use the logins of a reloaded configuration.
func (b *Brokers) Follow(c *config.Config) { b.logins.Store(c) }

// Health returns what is known of a broker's troubles.
func (b *Brokers) Health(broker string) *Health { return &b.brokers[broker].Health }

// Queue returns a queue by its configured name, and opens it first if necessary.
func (b *Brokers) Queue(ctx context.Context, name string) (drivers.Queue, error) {
	if err := b.Known(name); err != nil {
		return nil, err
	}
	c := b.config.Queues[name]
	d, err := b.Broker(ctx, c.Broker)
	if err != nil {
		return nil, err
	}
	at := b.brokers[c.Broker]
	at.mu.Lock()
	defer at.mu.Unlock()
	if q := at.queues[name]; q != nil {
		return q, nil
	}
	o := b.queues
	o.Name, o.Lease, o.Create, o.Names = name, c.Lease, c.Create, c.Names
	o.DeadKeep, o.DeadMax, o.Worker = c.DeadKeep, dead.BrokerBound(b.config, c), b.Options.Worker
	o.Format = c.Format
	o.Fair = c.Fair != ""
	o.HostFindsJobs = c.JobFrom != ""
	q, err := d.OpenQueue(ctx, o)
	if err != nil {
		return nil, fmt.Errorf("queue %s on broker %s: %w", name, c.Broker, err)
	}
	at.queues[name] = q
	if r, ok := q.(drivers.FaultReporter); ok {
		b.reporters.Store(name, r)
	}
	return q, nil
}

// Faults returns what a person must fix at the brokers, by open queue.
func (b *Brokers) Faults() map[string][]drivers.Fault {
	all := map[string][]drivers.Fault{}
	for name, r := range b.reporters.Range {
		all[name.(string)] = r.(drivers.FaultReporter).Faults()
	}
	return all
}

// Known returns an UnknownQueueError if the configuration has no such queue.
func (b *Brokers) Known(queue string) error {
	if _, ok := b.config.Queues[queue]; !ok {
		return &UnknownQueueError{Name: queue, Known: slices.Sorted(maps.Keys(b.config.Queues))}
	}
	return nil
}

// Broker returns a broker, and opens it first if necessary.
func (b *Brokers) Broker(ctx context.Context, name string) (d drivers.Driver, err error) {
	at := b.brokers[name]
	if at == nil {
		return nil, fmt.Errorf("no broker %q in the configuration", name)
	}
	at.mu.Lock()
	defer at.mu.Unlock()
	if at.driver != nil {
		return at.driver, nil
	}
	c := b.config.Brokers[name]
	if c.Kind.Volatile && b.queues.SendOnly {
		return nil, &UnreachableError{Broker: name, Err: errVolatile}
	}
	o := b.Options
	o.Broker, o.Logger = name, at.Complaints.Logger(o.Logger).With(logkey.Broker, name, logkey.Driver, c.Driver)
	if s := b.config.Store.Broker; s != "" && c.NeedsStore() {
		// The store's own broker needs no store, so this does not recurse for ever.
		if o.Store, err = b.KeyValue(ctx, s); err != nil {
			return nil, fmt.Errorf("[store]: %w", err)
		}
	}
	if dir := c.Dir(); dir != "" {
		wasWritable, err := perms.PrivateDir(dir)
		if err != nil {
			return nil, &UnreachableError{Broker: name, Err: fmt.Errorf("directory: %w", err)}
		}
		if wasWritable {
			o.Logger.Warn("other users could write to the broker's directory until now", "dir", dir)
		}
	}
	o.Source = config.Follow(func() config.Resource { return config.LoginOfBroker(b.logins.Load(), name) }, o.Logger)
	if d, err = c.Kind.Open(ctx, c.Settings, o); err != nil {
		return nil, &UnreachableError{Broker: name, Err: err}
	}
	at.driver = d
	return d, nil
}

// KeyValue returns a broker's key-value store, or ErrUnsupported if it has none.
func (b *Brokers) KeyValue(ctx context.Context, name string) (drivers.KeyValue, error) {
	d, err := b.Broker(ctx, name)
	if err != nil {
		return nil, err
	}
	kv, ok := d.(drivers.KeyValue)
	if !ok {
		return nil, fmt.Errorf("broker %s cannot store values: %w", name, drivers.ErrUnsupported)
	}
	return kv, nil
}

// Bucket returns a bucket at a broker, which is opened when it is first used.
func (b *Brokers) Bucket(broker string, o drivers.BucketOptions) *Bucket {
	return &Bucket{brokers: b, key: bucketKey{broker, o}, opening: make(chan struct{}, 1)}
}

// OpenInbox makes an address for replies at the broker of a queue.
func (b *Brokers) OpenInbox(ctx context.Context, queue string) (drivers.Inbox, error) {
	name := b.config.Queues[queue].Broker
	d, err := b.Broker(ctx, name)
	if err != nil {
		return nil, err
	}
	i, ok := d.(drivers.Inboxes)
	if !ok {
		return nil, fmt.Errorf("broker %s cannot carry replies: %w", name, drivers.ErrUnsupported)
	}
	return i.OpenInbox(ctx)
}

// Replicate calls a broker's drivers.Replicator, if it is one.
func (b *Brokers) Replicate(ctx context.Context, name string, dry bool) ([]drivers.Replicas, error) {
	d, err := b.Broker(ctx, name)
	if err != nil {
		return nil, err
	}
	r, ok := d.(drivers.Replicator)
	if !ok {
		return nil, nil
	}
	few, err := r.Replicate(ctx, dry)
	if err != nil {
		return few, fmt.Errorf("broker %s: %w", name, err)
	}
	return few, nil
}

// Ping asks every open broker at once, and returns an error for each one that does not answer.
func (b *Brokers) Ping(ctx context.Context) map[string]error {
	return b.PingSome(ctx, slices.Collect(maps.Keys(b.brokers)))
}

// PingSome is Ping for the brokers with these names.
func (b *Brokers) PingSome(ctx context.Context, names []string) map[string]error {
	var asking sync.WaitGroup
	var mu sync.Mutex
	away := map[string]error{}
	for name, at := range b.brokers {
		if !slices.Contains(names, name) {
			continue
		}
		asking.Go(func() {
			at.mu.Lock()
			d := at.driver
			at.mu.Unlock()
			if d == nil {
				return
			}
			if err := d.Ping(ctx); err != nil {
				mu.Lock()
				defer mu.Unlock()
				away[name] = err
			}
		})
	}
	asking.Wait()
	return away
}

// Close closes queues and brokers. It closes the queues at the same time: each may wait a second for messages that
// it has requested, and a stop has 30 seconds in all.
func (b *Brokers) Close(ctx context.Context) error {
	open, queues := map[string]drivers.Driver{}, map[string]drivers.Queue{}
	for name, at := range b.brokers {
		at.mu.Lock()
		if at.driver != nil {
			open[name] = at.driver
		}
		maps.Copy(queues, at.queues)
		at.driver = nil
		clear(at.queues)
		at.mu.Unlock()
	}
	names := slices.Sorted(maps.Keys(queues))
	errs := make([]error, len(names))
	var closing sync.WaitGroup
	for i, name := range names {
		closing.Go(func() {
			if err := queues[name].Close(ctx); err != nil {
				errs[i] = fmt.Errorf("close queue %s: %w", name, err)
			}
		})
	}
	closing.Wait()
	// The store goes last: the others may still write to it.
	store := b.config.Store.Broker
	for name, d := range open {
		if name != store {
			errs = append(errs, closeBroker(ctx, name, d))
		}
	}
	if d := open[store]; d != nil {
		errs = append(errs, closeBroker(ctx, store, d))
	}
	return errors.Join(errs...)
}

func closeBroker(ctx context.Context, name string, d drivers.Driver) error {
	if err := d.Close(ctx); err != nil {
		return fmt.Errorf("close broker %s: %w", name, err)
	}
	return nil
}

// UnknownQueueError names a queue that the configuration does not have.
type UnknownQueueError struct {
	Name  string
	Known []string
}

func (e *UnknownQueueError) Error() string {
	return fmt.Sprintf("no queue %q in the configuration; there are %v", e.Name, e.Known)
}

// NotFound lets the API answer 404.
func (e *UnknownQueueError) NotFound() bool { return true }

// ResultStores opens the brokers that queues name in the key results, and returns them by queue.
func (b *Brokers) ResultStores(ctx context.Context) (map[string]drivers.ResultStore, error) {
	stores := map[string]drivers.ResultStore{}
	for name, q := range b.config.Queues {
		if q.Results == "" {
			continue
		}
		d, err := b.Broker(ctx, q.Results)
		if err != nil {
			return nil, fmt.Errorf("results of queue %s: %w", name, err)
		}
		store, ok := d.(drivers.ResultStore)
		if !ok {
			return nil, fmt.Errorf("broker %s cannot store results: %w", q.Results, drivers.ErrUnsupported)
		}
		stores[name] = store
	}
	return stores, nil
}
