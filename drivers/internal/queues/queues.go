// Package queues keeps the set of queues that a driver has open, and finds the queue that a delivery belongs to.
package queues

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

// defaultLease is for options without a lease.
const defaultLease = 30 * time.Second

// Queue is a driver's own type of queue.
type Queue interface {
	comparable
	Close(context.Context) error
}

// Set is a driver's open queues. The zero value is empty, and its driver open. Its methods may be called
// concurrently.
type Set[Q Queue] struct {
	mu     sync.Mutex
	open   map[Q]struct{}
	closed bool
}

// Open makes a queue with newQueue and adds it to the set. worker is for options that name none. The errors name
// the queue. They wrap drivers.ErrClosed if the driver was closed before or while the queue was made.
func (s *Set[Q]) Open(ctx context.Context, o drivers.QueueOptions, worker string,
	newQueue func(context.Context, drivers.QueueOptions) (Q, error)) (q Q, err error) {
	if o.Lease <= 0 {
		o.Lease = defaultLease
	}
	o.Worker = cmp.Or(o.Worker, worker)
	if s.Closed() {
		return q, fmt.Errorf("queue %s: %w", o.Name, drivers.ErrClosed)
	}
	if q, err = newQueue(ctx, o); err != nil {
		return q, fmt.Errorf("queue %s: %w", o.Name, err)
	}
	if !s.Do(func() {
		if s.open == nil {
			s.open = map[Q]struct{}{}
		}
		s.open[q] = struct{}{}
	}) {
		return q, errors.Join(fmt.Errorf("queue %s: %w", o.Name, drivers.ErrClosed), q.Close(ctx))
	}
	return q, nil
}

// Do runs f unless the driver is closed, and reports whether f ran. The driver cannot be closed while f runs, so f
// must be short; it must not use the set.
func (s *Set[Q]) Do(f func()) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed {
		f()
	}
	return !s.closed
}

// Closed reports whether the driver was closed.
func (s *Set[Q]) Closed() bool { return !s.Do(func() {}) }

// Usable returns the error of ctx, or drivers.ErrClosed if the driver was closed.
func (s *Set[Q]) Usable(ctx context.Context) error {
	if ctx.Err() == nil && s.Closed() {
		return drivers.ErrClosed
	}
	return ctx.Err()
}

// All returns the queues that are open now.
func (s *Set[Q]) All() []Q {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.open))
}

// Len returns the number of queues that are open now.
func (s *Set[Q]) Len() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.open)
}

// Remove takes a closed queue out of the set.
func (s *Set[Q]) Remove(q Q) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.open, q)
}

// Shut marks the driver as closed, so that no more queues are opened. It reports whether this was the first call.
func (s *Set[Q]) Shut() (first bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	first = !s.closed
	s.closed = true
	return first
}

// Close closes all queues at the same time, and waits.
func (s *Set[Q]) Close(ctx context.Context) error {
	qs := s.All()
	errs := make([]error, len(qs))
	var wg sync.WaitGroup
	for i, q := range qs {
		wg.Go(func() { errs[i] = q.Close(ctx) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

// Token returns the token of a delivery if mine accepts it. Otherwise the delivery came from another queue, and the
// error names the queue that was asked.
func Token[T any](d *drivers.Delivery, queue string, mine func(*T) bool) (*T, error) {
	if d != nil {
		if t, ok := d.Token.(*T); ok && mine(t) {
			return t, nil
		}
	}
	return nil, fmt.Errorf("queue %s: not a delivery of this queue", queue)
}
