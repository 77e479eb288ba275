package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/peers"
	"github.com/guesthand/guesthand/host/internal/worker"
)

// Backlog returns a page of the messages that wait at a queue's broker, for the commands and the API. Its types are internal,
// and may change.
func (o *Operations) Backlog(ctx context.Context, q peers.BacklogQuery) (peers.Backlog, error) {
	if err := o.brokers.known(q.Queue); err != nil {
		return peers.Backlog{}, err
	}
	if o.worker == nil { // a running host always knows the pauses and marks
		if err := o.peers.Of(q.Queue).Sync(ctx); err != nil && !errors.Is(err, drivers.ErrUnsupported) {
			return peers.Backlog{}, fmt.Errorf("read the pauses and cancellations of queue %s: %w", q.Queue, err)
		}
	}
	page, err := o.lookup().Backlog(ctx, q)
	c := o.config().Queues[q.Queue]
	if shared, ok := o.sharedStates.Load(o.config().BucketBroker(q.Queue)); ok {
		shared.(peers.State).ShowMarks(&c, page.Items)
	}
	return page, err
}

// cancelEntry drops the message at a target's entry, and reports whether it did. If it did not, rest is the target with which
// the cancellation must go on.
func (o *Operations) cancelEntry(ctx context.Context, queue string, t Target) (dropped bool, rest Target, err error) {
	rest = Target{ID: t.ID, Jobs: t.Jobs, Ticket: t.Ticket}
	q, err := o.brokers.Queue(ctx, queue)
	if err != nil {
		return false, rest, err
	}
	c := o.cancellerOf(q, queue, t)
	if c == nil {
		return false, rest, fmt.Errorf("the broker of queue %s has no entries: %w", queue, drivers.ErrUnsupported)
	}
	removed, err := c.DropWaiting(ctx, t.ID)
	switch {
	case err == nil:
		o.reportDropped(queue, removed)
		return true, rest, nil
	case errors.Is(err, drivers.ErrUnsupported): // the message is ready, and only a mark can end it
		rest.Ticket, err = ticketAt(ctx, o.finderOf(q, queue, t), t)
		return false, rest, err
	case errors.Is(err, drivers.ErrNotFound) && t.Ticket != "": // without a ticket, another message with the id could be hit
		return false, rest, nil
	}
	return false, rest, fmt.Errorf("message %s does not wait at that entry of queue %s: %w", t.ID, queue, err)
}

// ticketAt returns the ticket of the message that f finds, or else that of the target.
func ticketAt(ctx context.Context, f drivers.Finder, t Target) (string, error) {
	ds, err := f.FindWaiting(ctx, t.ID)
	if errors.Is(err, drivers.ErrNotFound) { // a worker may have the message
		return t.Ticket, nil
	}
	if err != nil {
		return "", err
	}
	ticket, _ := ds[0].Headers.Get(abi.HeaderTicket)
	return cmp.Or(ticket, t.Ticket), nil
}

// cancelTarget cancels the message at a target's entry, or else the messages that the rest of the target selects.
func (o *Operations) cancelTarget(ctx context.Context, queue string, t Target) (Cancelled, error) {
	began := time.Now()
	if t.Entry != "" {
		dropped, rest, err := o.cancelEntry(ctx, queue, t)
		if err != nil {
			return "", err
		}
		if dropped {
			return CancelledNow, nil
		}
		t = rest
	}
	return o.cancel(ctx, queue, worker.Mark{Target: t, At: began})
}
