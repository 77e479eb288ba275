package bench

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/command/internal/cli"
)

// meter measures the calls between the host and the driver of the measured queue. The number at the end of its
// id identifies a message.
type meter struct {
	queue string // the scratch queue
	begun time.Time

	samples []sample
	settled atomic.Int64
	left    atomic.Int64 // unsettled messages of the current phase
	done    atomic.Pointer[chan struct{}]

	// received and settles count messages. receiving and settling are the nanoseconds that the driver's calls
	// took. Calls without messages do not count.
	received, receiving, settling, settles atomic.Int64

	memory int64 // the most that the process had, in bytes; used by wait only

	failing sync.Once
	failure chan error
}

// sample has the times of one message, in nanoseconds since the meter was made. 0 means not yet.
type sample struct{ sent, received, started, settled atomic.Int64 }

func newMeter(queue string, messages int) *meter {
	return &meter{queue: queue, begun: time.Now(), samples: make([]sample, messages), failure: make(chan error, 1)}
}

// benchDigits is the length of a message's number in its id.
const benchDigits = 9

func (m *meter) id(n int) string { return fmt.Sprintf("%s-%0*d", m.queue, benchDigits, n) }

// of returns the sample of a delivery, or nil if the benchmark did not send the message.
func (m *meter) of(d *drivers.Delivery) *sample {
	if len(d.ID) < benchDigits {
		return nil
	}
	n, err := strconv.Atoi(d.ID[len(d.ID)-benchDigits:])
	if err != nil || n < 0 || n >= len(m.samples) {
		return nil
	}
	return &m.samples[n]
}

func (m *meter) now() int64 { return int64(time.Since(m.begun)) }

// expect starts a phase of n messages. done is closed when all of them are settled.
func (m *meter) expect(n int) (done <-chan struct{}) {
	all := make(chan struct{})
	m.done.Store(&all)
	m.left.Store(int64(n))
	return all
}

// finish records that a message was settled. Only the first time counts.
func (m *meter) finish(s *sample, now int64) {
	if s == nil || !s.settled.CompareAndSwap(0, now) {
		return
	}
	m.settled.Add(1)
	if m.left.Add(-1) == 0 {
		close(*m.done.Load())
	}
}

// fail ends the benchmark with an error. Only the first error counts.
func (m *meter) fail(err error) { m.failing.Do(func() { m.failure <- err }) }

// wrap returns the kind of broker with its queues measured.
func (m *meter) wrap(kind drivers.Kind) *drivers.Kind {
	open := kind.Open
	kind.Open = func(ctx context.Context, s drivers.Settings, o drivers.OpenOptions) (drivers.Driver, error) {
		d, err := open(ctx, s, o)
		if err != nil {
			return nil, err
		}
		metered := &meteredDriver{Driver: d, m: m}
		if kv, ok := d.(drivers.KeyValue); ok {
			return &meteredStore{metered, kv}, nil
		}
		return metered, nil
	}
	return &kind
}

// benchOpenTimeout is how long a broker may take to create the benchmark's queue.
const benchOpenTimeout = 30 * time.Second

// meteredDriver measures the benchmark's queue, and deletes it on Close.
type meteredDriver struct {
	drivers.Driver
	m    *meter
	made atomic.Bool
}

// meteredStore is a meteredDriver for a broker that can store values.
type meteredStore struct {
	*meteredDriver
	drivers.KeyValue
}

func (d *meteredDriver) OpenQueue(ctx context.Context, o drivers.QueueOptions) (drivers.Queue, error) {
	d.made.Store(true) // before the call, so that a half-created queue is deleted too
	// Ctrl-C does not interrupt the call. The broker could go on and create something after Close deleted the queue.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), benchOpenTimeout)
	defer cancel()
	q, err := d.Driver.OpenQueue(ctx, o)
	if err != nil {
		return nil, err
	}
	// The queue's name is random, so it must be empty. Otherwise it belongs to another program.
	c, err := q.Counts(ctx)
	if err == nil && c.Depth+c.Dead > 0 {
		d.made.Store(false)
		err = cli.Fail(cli.ExitNotFine, "the queue was not changed", fmt.Errorf("queue %s should be new, but holds %d messages and %d dead letters", o.Name, c.Depth, c.Dead))
	}
	if err != nil {
		return nil, errors.Join(err, q.Close(ctx))
	}
	starts, _ := q.(drivers.StartRecorder)
	return &meteredQueue{Queue: q, m: d.m, starts: starts}, nil
}

// Close deletes the queue, which the host has already closed.
func (d *meteredDriver) Close(ctx context.Context) error {
	var err error
	if r, ok := d.Driver.(drivers.Remover); ok && d.made.Swap(false) {
		if err = r.RemoveQueue(ctx, d.m.queue); err != nil {
			err = fmt.Errorf("queue %s could not be deleted and stays on the broker: %w", d.m.queue, err)
		}
	}
	return errors.Join(err, d.Driver.Close(ctx))
}

type meteredQueue struct {
	drivers.Queue
	m      *meter
	starts drivers.StartRecorder // nil if the driver records no starts
}

// Send takes the host's headers off a message that needs no result, so that it looks like one from another program.
func (q *meteredQueue) Send(ctx context.Context, ms []drivers.Message) []drivers.Sent {
	ms = slices.Clone(ms)
	for i, m := range ms {
		if _, plain := m.Headers[abi.HeaderResult]; plain && q.m.of(&drivers.Delivery{ID: m.ID}) != nil {
			ms[i].Headers = nil
		}
	}
	return q.Queue.Send(ctx, ms)
}

func (q *meteredQueue) Receive(ctx context.Context, n int) ([]*drivers.Delivery, error) {
	before := q.m.now()
	ds, err := q.Queue.Receive(ctx, n)
	if len(ds) == 0 {
		return ds, err
	}
	now := q.m.now()
	q.m.receiving.Add(now - before)
	q.m.received.Add(int64(len(ds)))
	for _, d := range ds {
		if s := q.m.of(d); s != nil {
			s.received.CompareAndSwap(0, now)
		}
	}
	return ds, err
}

// RecordStart implements drivers.StartRecorder. The host calls it just before a run.
func (q *meteredQueue) RecordStart(d *drivers.Delivery) {
	if q.starts != nil {
		q.starts.RecordStart(d)
	}
	if s := q.m.of(d); s != nil {
		s.started.CompareAndSwap(0, q.m.now())
	}
}

func (q *meteredQueue) Settle(ctx context.Context, ss []drivers.Settlement) []error {
	before := q.m.now()
	errs := q.Queue.Settle(ctx, ss)
	now := q.m.now()
	for i, s := range ss {
		switch {
		case s.Verdict == drivers.Dead:
			q.m.fail(failedRun(s.Death.Reason))
		case s.Verdict == drivers.Reject:
			q.m.fail(failedRun("the handler rejected the message"))
		case s.Verdict == drivers.Requeue && s.Carry.Delays+s.Carry.Failures > 0:
			q.m.fail(failedRun("the handler asked for a retry or a delay"))
		case s.Verdict == drivers.Ack && errs[i] == nil:
			q.m.finish(q.m.of(s.Delivery), now)
			q.m.settles.Add(1)
			q.m.settling.Add((now - before) / int64(len(ss)))
		}
	}
	return errs
}

// times are percentiles of durations, in milliseconds.
type times struct {
	P50 float64 `json:"p50"`
	P90 float64 `json:"p90"`
	P99 float64 `json:"p99"`
	Max float64 `json:"max"`
}

// percentiles returns the percentiles for n messages from first on. of returns the duration of one message.
func (m *meter) percentiles(first, n int, of func(*sample) int64) times {
	ns := make([]int64, n)
	for i := range ns {
		ns[i] = of(&m.samples[first+i])
	}
	slices.Sort(ns)
	at := func(percent int) float64 { return rounded(float64(ns[max(0, (n*percent+99)/100-1)]) / 1e6) }
	return times{P50: at(50), P90: at(90), P99: at(99), Max: at(100)}
}

// rounded rounds to three decimals.
func rounded(v float64) float64 { return math.Round(v*1000) / 1000 }

func failedRun(why string) error {
	return cli.Fail(cli.ExitNotFine, "run the message with guesthand invoke", errors.New("a run did not succeed: "+why))
}
