// Package memdriver keeps queues in the memory of this process. It is for tests, demonstrations and work that may be
// lost.
//
// # Mapping
//
// Opening a queue creates it. Payloads and headers are copied, so the caller keeps its own.
//
// # Delivery
//
// First deliveries come in the order of sending. Requeued messages go to the end. Messages of a worker that closed or
// lost its lease go back to their old place. Leases end exactly on time, and a settlement after that is ErrLeaseLost.
//
// # Retry and dead letters
//
// Delays can have any length. A message is removed and its dead letter stored in one step. If there are too many dead
// letters the oldest are dropped, and the log says so. Rejected messages are dropped.
//
// # Limits
//
// Everything is lost when the process ends. The number of messages, their size and the number of remembered keys are
// limited; Send returns an error that names the limit. The quota of a bucket is exact.
package memdriver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queues"
)

const (
	keyWindow = 2 * time.Minute // how long a Message.Key is remembered
	maxKeys   = 1 << 20         // how many keys a queue remembers
)

// Options configures the driver. A zero field means its default.
type Options struct {
	// Worker is this host's name in dead letters.
	Worker string
	// MaxMessages is how many unfinished messages a queue takes; default 100,000.
	MaxMessages int
	// MaxPayload is the largest payload, in bytes; default 64 MiB.
	MaxPayload int
	// MaxBytes is the total size of the payloads of a queue's unfinished messages. Its dead letters may use the same
	// amount again. Default 1 GiB.
	MaxBytes int
	// DeadMax is how many dead letters a queue keeps, even if QueueOptions.DeadMax is higher; default 100,000.
	DeadMax int
	// Lease is for queues that are opened without one; default 30 s.
	Lease time.Duration
	// Logger gets warnings about lost messages and dead letters; default slog.Default().
	Logger *slog.Logger
}

func (o Options) withDefaults() Options {
	set := func(v *int, d int) {
		if *v <= 0 {
			*v = d
		}
	}
	set(&o.MaxMessages, 100_000)
	set(&o.MaxPayload, 64<<20)
	set(&o.MaxBytes, 1<<30)
	set(&o.DeadMax, 100_000)
	o.Logger = cmp.Or(o.Logger, slog.Default())
	return o
}

// broker has the data that joined drivers share.
type broker struct {
	o       Options
	mu      sync.Mutex
	stores  map[string]*store
	buckets map[string]*bucket
	workers int // open drivers

	inboxes     map[string]*inbox
	inboxSerial int
}

func (b *broker) store(name string) *store {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := b.stores[name]
	if s == nil {
		s = newStore(name, b.o)
		b.stores[name] = s
	}
	return s
}

// Driver is one worker's connection to a broker in memory.
type Driver struct {
	b      *broker
	worker string
	queues queues.Set[*queue]
}

var _ drivers.Driver = (*Driver)(nil)

// Open creates an empty broker and a driver for it. The messages are lost when this driver and all drivers that
// joined it are closed.
func Open(ctx context.Context, o Options) (*Driver, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	b := &broker{o: o.withDefaults(), stores: map[string]*store{}, buckets: map[string]*bucket{}, inboxes: map[string]*inbox{}}
	return newDriver(b, o.Worker), nil
}

func newDriver(b *broker, worker string) *Driver {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.workers++
	return &Driver{b: b, worker: worker}
}

// Join returns another driver for the same broker, as a second host would have. It stays open when d is closed.
func (d *Driver) Join(worker string) *Driver { return newDriver(d.b, worker) }

// OpenQueue implements drivers.Driver. If a queue is opened more than once, the latest options set the limits for its
// dead letters.
func (d *Driver) OpenQueue(ctx context.Context, o drivers.QueueOptions) (drivers.Queue, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if o.Name == "" {
		return nil, errors.New("memory driver: queue without a name")
	}
	o.Lease = cmp.Or(o.Lease, d.b.o.Lease)
	q, err := d.queues.Open(ctx, o, d.worker, d.newQueue)
	if err != nil {
		return nil, err
	}
	return q, nil
}

func (d *Driver) newQueue(_ context.Context, o drivers.QueueOptions) (*queue, error) {
	q := &queue{d: d, s: d.b.store(o.Name), o: o, wake: make(chan struct{}, 1), done: make(chan struct{})}
	q.info = drivers.Info{Caps: Caps(), Lease: o.Lease, MaxPayload: d.b.o.MaxPayload,
		DeadMax: min(cmp.Or(o.DeadMax, d.b.o.DeadMax), d.b.o.DeadMax)}
	if o.DeadMax > d.b.o.DeadMax {
		q.info.Findings = []drivers.Finding{{Warning: true, Text: fmt.Sprintf(
			"dead.max is %d, but the memory driver keeps only %d dead letters", o.DeadMax, d.b.o.DeadMax)}}
	}
	q.s.boundDead(o.DeadMax, o.DeadKeep)
	return q, nil
}

// Caps is what every queue in memory can do.
func Caps() drivers.Caps {
	return drivers.Caps{
		Renewable:   true,
		Fenced:      true,
		ExactCounts: true,
		AtomicDead:  true,
		BrowseDead:  true,
		StableIDs:   true,
		Ordered:     true,
		Keys:        true,
		Priorities:  true,
		FindDelayed: true,

		DeferredFirst: true,
		FindReady:     true,
	}
}

// Ping implements drivers.Driver.
func (d *Driver) Ping(ctx context.Context) error {
	if d.queues.Closed() {
		return drivers.ErrClosed
	}
	return ctx.Err()
}

// Close implements drivers.Driver. The queues of joined drivers stay open.
func (d *Driver) Close(ctx context.Context) error {
	first := d.queues.Shut()
	err := d.queues.Close(ctx)
	if first {
		d.b.leave()
	}
	return err
}

// leave is called by each driver that closes. After the last one it logs how many messages are lost.
func (b *broker) leave() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.workers--; b.workers > 0 {
		return
	}
	for _, s := range b.stores {
		s.mu.Lock()
		messages, dead := s.depth(), len(s.dead.entries)
		s.mu.Unlock()
		if messages+dead > 0 {
			s.log.Warn("the memory broker is closed, its messages are lost",
				slog.Int("messages", messages), slog.Int("dead_letters", dead))
		}
	}
}
