package host

import (
	"context"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/fleet/brokers"
)

type (
	// UnreachableError is a Broker that could not be opened, with the Err.
	UnreachableError = brokers.UnreachableError
	// UnknownQueueError has the Name of a queue that the configuration does not have, and the Known ones.
	UnknownQueueError = brokers.UnknownQueueError
)

// Brokers opens the configured brokers and queues as they are first needed.
type Brokers struct{ all *brokers.Brokers }

// NewBrokers does no I/O yet. q applies to all queues: set SendOnly to send, count and read dead letters, and
// KeepSettings to only read.
func NewBrokers(c *config.Config, o drivers.OpenOptions, q drivers.QueueOptions) *Brokers {
	return &Brokers{brokers.New(c, o, q)}
}

// Queue returns a queue by its configured name, and opens it first if necessary.
func (b *Brokers) Queue(ctx context.Context, name string) (drivers.Queue, error) {
	return b.all.Queue(ctx, name)
}

// OpenInbox makes an address for replies at the broker of a queue. It returns ErrUnsupported if the broker cannot carry replies.
func (b *Brokers) OpenInbox(ctx context.Context, queue string) (drivers.Inbox, error) {
	return b.all.OpenInbox(ctx, queue)
}

// Replicate adds replicas to what guesthand has stored on a broker, or with dry only lists what has fewer than
// configured. A broker that is not a cluster has nothing to list.
func (b *Brokers) Replicate(ctx context.Context, name string, dry bool) ([]drivers.Replicas, error) {
	return b.all.Replicate(ctx, name, dry)
}

// Ping asks every open broker at once, and returns an error for each one that does not answer.
func (b *Brokers) Ping(ctx context.Context) map[string]error { return b.all.Ping(ctx) }

// Close closes queues and brokers.
func (b *Brokers) Close(ctx context.Context) error { return b.all.Close(ctx) }
