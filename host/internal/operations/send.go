package operations

import (
	"context"
	"errors"
	"slices"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/features/quota"
	"github.com/guesthand/guesthand/host/internal/pipeline/admit"
)

// Send sends messages as a producer does.
func (o *Operations) Send(ctx context.Context, queue string, ms []drivers.Message) ([]drivers.Sent, error) {
	if o.customers != nil {
		ms = o.customers.RenewKeys(queue, ms)
	}
	return o.quota.Send(ctx, queue, ms, o.results.Send)
}

// SendMetered is Send. In a running host, the result counts for the queue's progress.
func (o *Operations) SendMetered(ctx context.Context, queue string, ms []drivers.Message) ([]drivers.Sent, error) {
	if o.Worker == nil || o.Worker.Sends(queue) == nil {
		return o.Send(ctx, queue, ms)
	}
	m := o.Worker.Sends(queue)
	began := m.Begin()
	sent, err := o.Send(ctx, queue, ms)
	if err != nil {
		m.Done(began, err)
		return nil, err
	}
	// The broker has not seen a message that a customer's plan has no room for.
	overShare := func(s drivers.Sent) bool { return errors.Is(s.Err, quota.ErrFull) }
	if slices.ContainsFunc(sent, overShare) {
		m.Sent(began, slices.DeleteFunc(slices.Clone(sent), overShare))
	} else {
		m.Sent(began, sent)
	}
	return sent, nil
}

// publish sends messages that may have the host's own headers. It may change ms.
func (o *Operations) publish(ctx context.Context, queue string, ms []drivers.Message) ([]drivers.Sent, error) {
	q, err := o.Brokers.Queue(ctx, queue)
	if err != nil {
		return nil, err
	}
	ms = admit.WithPriorities(o.Config(), queue, ms)
	subqueues, err := admit.SetAside(ctx, o.Config().Queues[queue], q, ms)
	if err != nil {
		return nil, err
	}
	sent := q.Send(ctx, ms)
	if o.Worker != nil {
		o.Worker.Filled(queue, subqueues)
	}
	return sent, nil
}

// Metered returns a queue for sending events.
func (o *Operations) Metered(ctx context.Context, queue string) (drivers.Queue, error) {
	q, err := o.Brokers.Queue(ctx, queue)
	if err != nil || o.Worker.Sends(queue) == nil {
		return q, err
	}
	return o.Worker.Metered(queue), nil
}
