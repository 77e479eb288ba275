package featuretest

import (
	"context"
	"errors"
	"slices"

	"github.com/guesthand/guesthand/drivers"
)

// errQueue is the error of FailQueues.
var errQueue = errors.New("the link to the broker has failed")

// FailQueues makes some calls of the driver "faulty" fail, in place of earlier ones: Ping, Send, Receive, Renew, Settle or Counts.
// Without names, all work again.
func (s *Site) FailQueues(calls ...string) {
	s.ExpectError(errQueue.Error())
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failing = calls
}

func (s *Site) fails(call string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Contains(s.failing, call)
}

type faultyDriver struct{ driver }

func (d faultyDriver) Ping(ctx context.Context) error {
	if d.site.fails("Ping") {
		return errQueue
	}
	return d.driver.Ping(ctx)
}

func (d faultyDriver) OpenQueue(ctx context.Context, o drivers.QueueOptions) (drivers.Queue, error) {
	q, err := d.driver.OpenQueue(ctx, o)
	if err != nil {
		return nil, err
	}
	return faultyQueue{q.(memoryQueue), d.site}, nil
}

type memoryQueue interface {
	drivers.Queue
	drivers.DeadLetters
	drivers.Finder
	drivers.Lister
	drivers.Narrower
	drivers.Subqueues
}

type faultyQueue struct {
	memoryQueue
	site *Site
}

func (q faultyQueue) Send(ctx context.Context, ms []drivers.Message) []drivers.Sent {
	if q.site.fails("Send") {
		return slices.Repeat([]drivers.Sent{{Err: errQueue}}, len(ms))
	}
	return q.memoryQueue.Send(ctx, ms)
}

func (q faultyQueue) Receive(ctx context.Context, n int) ([]*drivers.Delivery, error) {
	if q.site.fails("Receive") {
		return nil, errQueue
	}
	return q.memoryQueue.Receive(ctx, n)
}

func (q faultyQueue) Renew(ctx context.Context, ds []*drivers.Delivery) []error {
	if q.site.fails("Renew") {
		return slices.Repeat([]error{errQueue}, len(ds))
	}
	return q.memoryQueue.Renew(ctx, ds)
}

func (q faultyQueue) Settle(ctx context.Context, ss []drivers.Settlement) []error {
	if q.site.fails("Settle") {
		return slices.Repeat([]error{errQueue}, len(ss))
	}
	return q.memoryQueue.Settle(ctx, ss)
}

func (q faultyQueue) Counts(ctx context.Context) (drivers.Counts, error) {
	if q.site.fails("Counts") {
		return drivers.Counts{}, errQueue
	}
	return q.memoryQueue.Counts(ctx)
}
