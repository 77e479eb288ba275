package cfdriver

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/copying"
	"github.com/guesthand/guesthand/drivers/internal/queues"
)

const (
	// defaultURL is the base URL of Cloudflare's API.
	defaultURL = "https://api.cloudflare.com/client/v4"

	firstPoll   = 250 * time.Millisecond
	lastPoll    = 10 * time.Second
	callTimeout = 10 * time.Second
	// maxLease and maxDelay are Cloudflare's limits on visibility_timeout_ms and delay_seconds.
	maxLease = 12 * time.Hour
	maxDelay = 12 * time.Hour
)

// Options say how to reach an account. Account and Token are required.
type Options struct {
	// URL is the base URL of the API; default defaultURL.
	URL string
	// Account is the account's id. Token is an API token that may read and write Queues.
	Account, Token string
	// Worker names this host in dead letters and logs.
	Worker string
	// Store keeps the counts of messages that may not be copied; nil: this process keeps them.
	Store drivers.KeyValue
	// Logger is for events that no caller gets as an error; nil: they are not logged.
	Logger *slog.Logger

	// FirstPoll and LastPoll are the shortest and the longest time between two polls of an empty queue; default 250 ms
	// and 10 s. Figures that are asked for often may be as old as LastPoll, or older with more than two queues.
	FirstPoll, LastPoll time.Duration
	// MaxDelay, if not 0, is the longest delay that Cloudflare is asked for at once, at least a second. Longer delays
	// take several hops.
	MaxDelay time.Duration
	// CallTimeout is the timeout of one request; default 10 s.
	CallTimeout time.Duration

	source drivers.Source // of the token for each request; may be nil
}

func (o Options) withDefaults() Options {
	o.URL = cmp.Or(o.URL, defaultURL)
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	o.FirstPoll = cmp.Or(o.FirstPoll, firstPoll)
	if o.LastPoll == 0 {
		o.LastPoll = max(lastPoll, o.FirstPoll)
	}
	o.CallTimeout = cmp.Or(o.CallTimeout, callTimeout)
	return o
}

// Caps returns what our own queues can do. Their messages may be copied.
func Caps() drivers.Caps {
	return drivers.Caps{
		MaxDelay:    maxDelay,
		Granularity: time.Second,
		ExactCounts: true,
		DueFirst:    true, // the service promises no order
		Durable:     true,
	}
}

// ForeignCaps returns what other queues can do, with a store or without.
func ForeignCaps(store bool) drivers.Caps {
	c := Caps()
	c.ExactCounts, c.StableIDs = store, true
	return c
}

// Driver is a client of one account.
type Driver struct {
	o       Options
	log     *slog.Logger
	c       *client
	figures figures
	start   start

	queues queues.Set[*queue]
}

var _ drivers.Driver = (*Driver)(nil)

// Open returns a driver after Cloudflare has accepted the account and the token.
func Open(ctx context.Context, o Options) (*Driver, error) {
	o = o.withDefaults()
	d := &Driver{o: o, log: o.Logger, c: newClient(o)}
	d.figures = figures{read: d.c.metrics, fresh: allowance{burst: figuresBurst, every: o.LastPoll}, last: map[string]figure{}}
	if err := d.Ping(ctx); err != nil {
		d.c.transport.CloseIdleConnections()
		return nil, err
	}
	return d, nil
}

// OpenQueue implements drivers.Driver.
func (d *Driver) OpenQueue(ctx context.Context, o drivers.QueueOptions) (drivers.Queue, error) {
	q, err := d.queues.Open(ctx, o, d.o.Worker, d.newQueue)
	if err != nil {
		return nil, err
	}
	return q, nil
}

// Ping implements drivers.Driver. Cloudflare limits how often the account's queues can be listed, so it reads the
// figures of an open queue if there is one.
func (d *Driver) Ping(ctx context.Context) error {
	if d.queues.Closed() {
		return drivers.ErrClosed
	}
	if all := d.queues.All(); len(all) > 0 {
		q := slices.MinFunc(all, func(a, b *queue) int { return cmp.Compare(a.n.id, b.n.id) }) // always the same
		_, err := d.figures.get(ctx, q.n.id, d.o.LastPoll)
		return copying.Wrap(err, "cloudflare")
	}
	_, _, err := d.c.list(ctx, "", 1)
	return copying.Wrap(err, "cloudflare: list the account's queues")
}

// Close implements drivers.Driver.
func (d *Driver) Close(ctx context.Context) error {
	d.queues.Shut()
	err := d.queues.Close(ctx)
	d.c.transport.CloseIdleConnections()
	return err
}

// Abandon ends the driver like a crash of the process, for tests: no message is given back.
func (d *Driver) Abandon() {
	d.queues.Shut()
	for _, q := range d.queues.All() {
		q.Abandon()
	}
	d.c.transport.CloseIdleConnections()
}
