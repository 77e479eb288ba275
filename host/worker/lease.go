package worker

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
)

// leaseEnd is when a lease ends, by two clocks, of which the first one to pass counts. The wall clock may be set back,
// and the monotonic clock stands still while the machine sleeps. The broker's clock does neither.
type leaseEnd struct{ wall, monotonic atomic.Int64 }

func (e *leaseEnd) set(t time.Time) {
	e.wall.Store(t.UnixNano())
	e.monotonic.Store(clock.Ticks(t))
}

// left returns how much longer the lease lasts.
func (e *leaseEnd) left(now time.Time) time.Duration {
	return time.Duration(min(e.wall.Load()-now.UnixNano(), e.monotonic.Load()-clock.Ticks(now)))
}

func (e *leaseEnd) passed(now time.Time) bool { return e.left(now) <= 0 }

// leases renews the leases of everything that was received and not yet settled.
type leases struct {
	queue     drivers.Queue
	length    atomic.Int64 // nanoseconds; the broker's setting now
	renewable bool
	// fenced: the broker refuses to renew a lease that has ended. Other brokers renew it although the message has
	// gone to another worker, so the local clock decides.
	fenced bool
	// beat is when keep last made progress, in ticks; 0 while it does not run.
	beat atomic.Int64

	mu   sync.Mutex
	head delivery // of a ring; its number is that of the newest delivery
	n    int

	onLost  func(*drivers.Delivery)        // called once for each lease that ended before its settlement
	onRenew func(n, failed int, err error) // called after each batch: how many were renewed, how many got no answer
}

func newLeases(q drivers.Queue, onLost func(*drivers.Delivery), onRenew func(n, failed int, err error)) *leases {
	i := q.Info()
	l := &leases{queue: q, renewable: i.Caps.Renewable, fenced: i.Caps.Fenced, onLost: onLost, onRenew: onRenew}
	l.length.Store(int64(i.Lease))
	l.head.prev, l.head.next = &l.head, &l.head
	return l
}

// lease returns how long a delivery is ours without a renewal.
func (l *leases) lease() time.Duration { return time.Duration(l.length.Load()) }

// margin is how much earlier than at the broker a lease ends by the local clock.
func (l *leases) margin() time.Duration { return min(l.lease()/10, time.Second) }

// MinLeaseMargin is how much longer than a handler's timeout a lease must be if it cannot be renewed: the time to
// settle, and some for the way to the broker.
const MinLeaseMargin = settleBudget + 10*time.Second

// tooShort reports whether a lease that cannot be renewed is shorter than a run may be.
func (l *leases) tooShort(timeout time.Duration) bool {
	return !l.renewable && l.lease()-MinLeaseMargin < timeout
}

// spent reports whether too little is left of a lease that cannot be renewed: it must last for a run up to the
// timeout and for its settlement.
func (l *leases) spent(d *delivery, timeout time.Duration, now time.Time) bool {
	return !l.renewable && d.leaseEnd.left(now) < timeout+settleBudget
}

// add starts to renew a batch. Its deliveries are one allocation.
func (l *leases) add(received []*drivers.Delivery) []delivery {
	ds := make([]delivery, len(received))
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, r := range received {
		d := &ds[i]
		l.head.number++
		d.Delivery, d.Owner, d.number = r, d, l.head.number
		d.leaseEnd.set(r.Received.Add(l.lease() - l.margin()))
		d.prev, d.next = l.head.prev, &l.head
		d.prev.next, d.next.prev = d, d
	}
	l.n += len(received)
	return ds
}

// count returns how many deliveries are in flight here.
func (l *leases) count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.n
}

// remove ends deliveries that are settled or given up, and puts their attempts back into the pool. It releases the
// messages' bytes at once, since other deliveries of the batch may live much longer.
func (l *leases) remove(ds ...*delivery) {
	l.mu.Lock()
	for _, d := range ds {
		d.prev.next, d.next.prev = d.next, d.prev
		d.prev, d.next, d.Delivery = nil, nil, nil
	}
	l.n -= len(ds)
	l.mu.Unlock()
	for _, d := range ds {
		d.answerCancel()
		if a := d.attempt; a != nil {
			d.attempt = nil
			*a = attempt{}
			attempts.Put(a)
		}
	}
}

// snapshot lists the deliveries under a lease, and what the broker delivered: a delivery that is removed meanwhile
// no longer has it.
func (l *leases) snapshot() (ds []*delivery, received []*drivers.Delivery) {
	l.mu.Lock()
	defer l.mu.Unlock()
	ds, received = make([]*delivery, 0, l.n), make([]*drivers.Delivery, 0, l.n)
	for d := l.head.next; d != &l.head; d = d.next {
		if !d.lost.Load() {
			ds = append(ds, d)
			received = append(received, d.Delivery)
		}
	}
	return ds, received
}

// lengthCheck is how often the broker's lease setting is read, at least: another host may change it.
const lengthCheck = time.Second

// renewEvery returns the time between two renewals. One renewal may fail before the lease ends.
func (l *leases) renewEvery() time.Duration { return l.lease() / 3 }

// keep renews all leases every renewEvery, until ctx ends. Leases that cannot be renewed are only watched.
func (l *leases) keep(ctx context.Context) {
	defer l.beat.Store(0)
	renewed := time.Now()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		l.beat.Store(clock.Ticks(time.Now()))
		timer.Reset(min(time.Until(renewed.Add(l.renewEvery())), lengthCheck))
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		}
		l.length.Store(int64(l.queue.Info().Lease))
		if now := time.Now(); now.Sub(renewed) >= l.renewEvery() {
			renewed = now
			l.renewAll(ctx)
		}
	}
}

// renewBatch bounds one Renew, so that the broker answers well before the next is due.
const renewBatch = 256

func (l *leases) renewAll(ctx context.Context) {
	if !l.renewable || !l.fenced {
		l.expire(time.Now())
	}
	if !l.renewable {
		return
	}
	ds, received := l.snapshot()
	for len(ds) > 0 {
		n := min(len(ds), renewBatch)
		answered := l.renew(ctx, ds[:n], received[:n])
		l.beat.Store(clock.Ticks(time.Now()))
		ds, received = ds[n:], received[n:]
		if !answered { // each batch may take a third of a lease, so the others cannot wait for their turn
			l.expire(time.Now())
			ds, received = withoutLost(ds, received)
		}
	}
}

// withoutLost removes the deliveries whose lease has ended from a snapshot.
func withoutLost(ds []*delivery, received []*drivers.Delivery) ([]*delivery, []*drivers.Delivery) {
	n := 0
	for i, d := range ds {
		if !d.lost.Load() {
			ds[n], received[n] = d, received[i]
			n++
		}
	}
	return ds[:n], received[:n]
}

// expire gives up deliveries whose lease has ended by the local clock, for example because this process was
// suspended.
func (l *leases) expire(now time.Time) {
	ds, _ := l.snapshot()
	for _, d := range ds {
		if d.leaseEnd.passed(now) {
			l.lose(d)
		}
	}
}

// renew renews a batch, and reports whether the broker answered for all of it.
func (l *leases) renew(ctx context.Context, ds []*delivery, received []*drivers.Delivery) (answered bool) {
	asked := time.Now()
	renewCtx, cancel := context.WithTimeout(ctx, l.renewEvery())
	errs := l.queue.Renew(renewCtx, received)
	cancel()
	renewed, failed := 0, 0
	var cause error
	for i, d := range ds {
		switch err := errs[i]; {
		case err == nil:
			renewed++
			if l.fenced || !d.leaseEnd.passed(asked) { // else it ended during a settlement
				d.leaseEnd.set(asked.Add(l.lease() - l.margin()))
			}
		case errors.Is(err, drivers.ErrLeaseLost):
			l.lose(d)
		default:
			failed++
			cause = err
		}
	}
	if ctx.Err() != nil { // the queue has stopped
		failed = 0
	}
	l.onRenew(renewed, failed, cause)
	return cause == nil
}

// lose stops the run of a delivery whose lease has ended. During or after a settlement it does nothing: the
// broker's answer to that counts.
func (l *leases) lose(d *delivery) {
	l.mu.Lock()
	received := d.Delivery
	l.mu.Unlock()
	if received == nil || d.settling.Load() || d.lost.Swap(true) {
		return
	}
	d.stop(abi.LeaseLost)
	l.onLost(received)
}
