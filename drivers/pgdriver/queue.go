package pgdriver

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/chans"
	"github.com/guesthand/guesthand/drivers/internal/connect"
	"github.com/guesthand/guesthand/drivers/internal/queues"
)

// batch is the largest number of messages in one statement.
const batch = 512

// nameQueue is the key of QueueOptions.Names that sets the queue's name in the tables.
const nameQueue = "queue"

// scope is what all parts of one queue share: the connection, the configuration, and whether the queue is still open.
type scope struct {
	d       *Driver
	o       drivers.QueueOptions
	name    string // in the tables
	version int    // of the schema, when the queue was opened
	log     *slog.Logger
	closing atomic.Bool
}

// queue implements drivers.Queue, drivers.DeadLetters and drivers.Replier.
type queue struct {
	*scope
	drivers.Finder // finds all messages

	worker int64 // our number in the tables, drawn at random
	info   drivers.Info
	wake   chan struct{} // wakes a waiting Receive
	woken  atomic.Bool   // signal was called since the last claim from the front of the queue

	described atomic.Pointer[map[string]string] // the priorities of the last Describe

	dead     deadLetters
	finder   finder
	holdings holdings

	receiving sync.Mutex // held by Receive
	intake    intake
	settling  sync.RWMutex // Settle locks it for reading, Close for writing while it puts messages back

	done      chan struct{}
	closeOnce sync.Once
	closeErr  error
}

var (
	_ drivers.Queue       = (*queue)(nil)
	_ drivers.DeadLetters = (*queue)(nil)
	_ drivers.Replier     = (*queue)(nil)
)

// nameOf returns a queue's name in the tables.
func nameOf(o drivers.QueueOptions) (string, error) {
	for key := range o.Names {
		if key != nameQueue {
			return "", fmt.Errorf("unknown name %q: PostgreSQL queues have only %s", key, nameQueue)
		}
	}
	if name := o.Names[nameQueue]; name != "" {
		if len(name) > 200 || !isText(name) {
			return "", fmt.Errorf("queue %q: write at most 200 bytes of UTF-8 text", name)
		}
		return name, nil
	}
	return o.Name, drivers.CheckQueueName(o.Name)
}

func (d *Driver) newQueue(ctx context.Context, o drivers.QueueOptions) (*queue, error) {
	name, err := nameOf(o)
	if err != nil {
		return nil, err
	}
	sc := &scope{d: d, o: o, name: name, log: d.log.With(slog.String("queue", o.Name))}
	q := &queue{
		scope: sc, worker: rand.Int64(), wake: make(chan struct{}, 1), done: make(chan struct{}),
		dead: deadLetters{scope: sc, bounding: make(chan struct{}, 1)}, holdings: holdings{lease: o.Lease, held: map[int64]*token{}},
		info: drivers.Info{Caps: Caps(), Lease: o.Lease, MaxPayload: MaxPayload, DeadMax: o.DeadMax},
	}
	q.intake.looked = time.Now()
	q.finder = finder{scope: sc, rows: q.rows}
	q.Finder = q.Narrow(nil)
	if err := q.setup(ctx); err != nil {
		return nil, err
	}
	if !o.SendOnly {
		q.info.Findings = d.findings(ctx)
		q.dead.buried.Store(true)
	}
	if q.outdated() {
		q.info.Findings = append(q.info.Findings, drivers.Finding{Warning: true, Text: d.outdated(q.version)})
	} else if q.version < prioritiesSince {
		q.info.Findings = append(q.info.Findings, drivers.Finding{Text: d.lacksPriorities(q.version)})
	}
	q.info.Caps.Priorities = q.version >= prioritiesSince
	q.info.Caps.DeferredFirst = q.version >= deferralsSince
	return q, nil
}

// Info implements drivers.Queue.
func (q *queue) Info() drivers.Info {
	info := q.info
	info.Findings = slices.Clone(info.Findings)
	return info
}

// signal makes a waiting Receive look for messages.
func (q *queue) signal() {
	q.woken.Store(true)
	chans.Ring(q.wake)
}

// The states of a token. A settled token has settledAs plus the verdict, or settledAs alone if its lease was lost.
const (
	tokenHeld uint32 = iota
	tokenBusy        // a settlement is in progress
	settledAs
)

// token is the driver's part of a delivery.
type token struct {
	q         *queue
	entry     int64
	claims    int32              // identifies this delivery of the message
	due       time.Time          // run_at
	enqueued  pgtype.Timestamptz // tells the message from a later one with the same entry
	notBefore time.Time          // from the header Guesthand-Not-Before
	id, job   string
	state     atomic.Uint32
	until     atomic.Int64 // when the lease ends without another renewal, Unix ns
	// tried has a bit for each verdict that was sent without getting an answer. The server may have applied it.
	tried atomic.Uint32
}

// tokenOf returns a delivery's token, or an error if the delivery is not from this queue.
func (q *queue) tokenOf(d *drivers.Delivery) (*token, error) {
	return queues.Token(d, q.o.Name, func(t *token) bool { return t.q == q })
}

// holdings are the deliveries that a queue has handed out, and that are not settled yet.
type holdings struct {
	lease time.Duration
	mu    sync.Mutex
	held  map[int64]*token // by entry
}

// hold remembers new deliveries until forget.
func (h *holdings) hold(ds []*drivers.Delivery) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, d := range ds {
		t := d.Token.(*token)
		t.until.Store(d.Received.Add(h.lease).UnixNano())
		h.held[t.entry] = t
	}
}

// forget drops tokens. If the message was claimed again since, the newer token stays.
func (h *holdings) forget(ts ...*token) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, t := range ts {
		if h.held[t.entry] == t {
			delete(h.held, t.entry)
		}
	}
}

// heldEntries returns the messages that the queue knows it holds.
func (h *holdings) heldEntries() []int64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.AppendSeq([]int64{}, maps.Keys(h.held))
}

// neglected returns up to batch tokens that the host has neither renewed in time nor settled.
func (h *holdings) neglected() []*token {
	now := time.Now().UnixNano()
	h.mu.Lock()
	defer h.mu.Unlock()
	var ts []*token
	for _, t := range h.held {
		if t.until.Load() < now && t.state.Load() == tokenHeld && len(ts) < batch {
			ts = append(ts, t)
		}
	}
	return ts
}

// Close implements drivers.Queue.
func (q *queue) Close(ctx context.Context) error {
	q.closeOnce.Do(func() { q.closeErr = q.close(ctx) })
	return q.closeErr
}

func (q *queue) close(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, closeWait)
	defer cancel()
	q.closing.Store(true)
	close(q.done)
	q.d.queues.Remove(q)
	q.receiving.Lock()
	defer q.receiving.Unlock()
	q.intake.mu.Lock()
	defer q.intake.mu.Unlock()
	if q.o.SendOnly {
		return nil
	}
	q.settling.Lock()
	defer q.settling.Unlock()
	defer q.dead.logDropped(ctx) // last, because it may wait
	return q.leave(ctx)
}

// leave puts back everything that this worker holds, including claims whose answer was lost, and deletes the worker.
func (q *queue) leave(ctx context.Context) error {
	n, err := q.d.exec(ctx, q.d.sql.leave, q.worker)
	// A command does not wait for a read-only server: it would only delay the answer that names this state.
	for try := 0; temporary(err) && ctx.Err() == nil && (!q.d.o.visit || sqlstate(err) != readOnly); try++ {
		select {
		case <-time.After(connect.Backoff(try)):
			n, err = q.d.exec(ctx, q.d.sql.leave, q.worker)
		case <-ctx.Done():
		}
	}
	if n > 0 {
		q.d.announce(q.name)
	}
	return q.d.wrap("queue "+q.o.Name+": put messages back", err)
}

// abandon ends the queue without putting any message back.
func (q *queue) abandon() {
	q.closeOnce.Do(func() {
		q.closing.Store(true)
		close(q.done)
	})
}
