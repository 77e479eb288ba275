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

// leaseEnd is when a lease ends, by the wall clock and by the monotonic clock. The lease is over when either clock says so,
// because the wall clock may be set back, and the monotonic clock stands still while the machine sleeps.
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

// leases renews the leases of all messages that were received and are not settled yet.
type leases struct {
	queue     drivers.Queue
	duration  atomic.Int64 // the broker's current setting for the length of a lease, in nanoseconds
	renewable bool
	// fenced is true if the broker refuses to renew a lease that has ended. Other brokers renew such a lease although the message
	// has gone to another worker. With those brokers, the local clock decides whether a lease has ended.
	fenced bool
	// heartbeat is when renewLoop last made progress, in clock.Ticks. It is 0 while renewLoop does not run.
	heartbeat atomic.Int64

	mu   sync.Mutex
	head delivery // the head of a circular list; its number is that of the newest delivery
	n    int

	onLost  func(*drivers.Delivery)        // called once for each lease that ended before its settlement
	onRenew func(n, failed int, err error) // called after each batch, with the numbers of renewed and of unanswered leases
}

func newLeases(q drivers.Queue, onLost func(*drivers.Delivery), onRenew func(n, failed int, err error)) *leases {
	i := q.Info()
	l := &leases{queue: q, renewable: i.Caps.Renewable, fenced: i.Caps.Fenced, onLost: onLost, onRenew: onRenew}
	l.duration.Store(int64(i.Lease))
	l.head.prev = &l.head
	l.head.next = &l.head
	return l
}

// length returns how long a lease lasts without a renewal.
func (l *leases) length() time.Duration { return time.Duration(l.duration.Load()) }

// margin returns a safety margin: this host takes a lease for ended that much earlier than the broker does.
func (l *leases) margin() time.Duration { return min(l.length()/10, time.Second) }

// MinLeaseMargin is how much longer than a handler's timeout a lease must be if it cannot be renewed. It covers
// the settlement, and some time for the network.
const MinLeaseMargin = settleBudget + 10*time.Second

// tooShort reports whether a lease that cannot be renewed would be too short for a run with this timeout.
func (l *leases) tooShort(timeout time.Duration) bool {
	return !l.renewable && l.length()-MinLeaseMargin < timeout
}

// nearlyOver reports whether too little is left of a lease that cannot be renewed. The rest must be enough for a run
// up to its timeout, and for the settlement.
func (l *leases) nearlyOver(d *delivery, timeout time.Duration, now time.Time) bool {
	return !l.renewable && d.leaseEnd.left(now) < timeout+settleBudget
}

// add starts to renew the leases of received messages. It allocates all their deliveries in one slice.
func (l *leases) add(received []*drivers.Delivery) []delivery {
	ds := make([]delivery, len(received))
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, r := range received {
		d := &ds[i]
		l.head.number++
		d.Delivery = r
		d.Owner = d
		d.number = l.head.number
		d.leaseEnd.set(r.Received.Add(l.length() - l.margin()))
		d.prev = l.head.prev
		d.next = &l.head
		d.prev.next = d
		d.next.prev = d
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

// remove ends deliveries that are settled or given up, and puts their attempts back into the pool. It drops the pointers to
// the messages at once, because the deliveries share a slice with others that may live much longer.
func (l *leases) remove(ds ...*delivery) {
	l.mu.Lock()
	for _, d := range ds {
		d.prev.next = d.next
		d.next.prev = d.prev
		d.prev = nil
		d.next = nil
		d.Delivery = nil
	}
	l.n -= len(ds)
	l.mu.Unlock()
	for _, d := range ds {
		d.answerCancel()
		if d.attempt != nil {
			d.attempt.recycle()
			d.attempt = nil
		}
	}
}

// snapshot lists the deliveries whose leases are not lost. It also returns their messages, because a delivery loses the pointer
// to its message when it is removed, which may happen at any time.
func (l *leases) snapshot() (ds []*delivery, received []*drivers.Delivery) {
	l.mu.Lock()
	defer l.mu.Unlock()
	ds = make([]*delivery, 0, l.n)
	received = make([]*drivers.Delivery, 0, l.n)
	for d := l.head.next; d != &l.head; d = d.next {
		if !d.lost.Load() {
			ds = append(ds, d)
			received = append(received, d.Delivery)
		}
	}
	return ds, received
}

// lengthCheck is the longest time between two readings of the broker's lease length, which another host may change.
const lengthCheck = time.Second

// renewEvery returns the time between two renewals. It is so short that a lease survives one failed renewal.
func (l *leases) renewEvery() time.Duration { return l.length() / 3 }

// renewLoop renews all leases regularly, until ctx ends. If the broker cannot renew leases, renewLoop only notices their ends.
func (l *leases) renewLoop(ctx context.Context) {
	defer l.heartbeat.Store(0)
	renewed := time.Now()
	for {
		l.heartbeat.Store(clock.Ticks(time.Now()))
		if !clock.Sleep(ctx, min(time.Until(renewed.Add(l.renewEvery())), lengthCheck)) {
			return
		}
		l.duration.Store(int64(l.queue.Info().Lease))
		now := time.Now()
		if now.Sub(renewed) >= l.renewEvery() {
			renewed = now
			l.renewAll(ctx)
		}
	}
}

// renewBatch is the most leases in one call of Renew, so that the broker answers well before the next renewal is due.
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
		l.heartbeat.Store(clock.Ticks(time.Now()))
		ds = ds[n:]
		received = received[n:]
		if !answered { // an unanswered call takes a third of a lease, so other leases may have ended meanwhile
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
			ds[n] = d
			received[n] = received[i]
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

// renew renews a batch of leases, and reports whether the broker has answered for each lease.
func (l *leases) renew(ctx context.Context, ds []*delivery, received []*drivers.Delivery) (answered bool) {
	asked := time.Now()
	renewCtx, cancel := context.WithTimeout(ctx, l.renewEvery())
	errs := l.queue.Renew(renewCtx, received)
	cancel()
	var renewed, failed int
	var cause error
	for i, d := range ds {
		switch err := errs[i]; {
		case err == nil:
			renewed++
			if l.fenced || !d.leaseEnd.passed(asked) { // otherwise the lease had already ended while its settlement was at the broker
				d.leaseEnd.set(asked.Add(l.length() - l.margin()))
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

// lose stops the run of a delivery whose lease has ended. It does nothing during or after the delivery's settlement,
// because then only the broker's answer to the settlement matters.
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
