package host

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/fleet/peers"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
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
		rest.Ticket, err = o.ticketAt(ctx, q, queue, t)
		return false, rest, err
	case errors.Is(err, drivers.ErrNotFound) && t.Ticket != "": // without a ticket, another message with the id could be hit
		return false, rest, nil
	}
	return false, rest, fmt.Errorf("message %s does not wait at that entry of queue %s: %w", t.ID, queue, err)
}

// ticketAt returns the ticket of the message at a target's entry, so that a cancellation ends only that message. A cancellation
// without a ticket ends every message with the id. So if the ticket is unknown and another message has the id, ticketAt fails.
func (o *Operations) ticketAt(ctx context.Context, q drivers.Queue, queue string, t Target) (string, error) {
	if t.Ticket != "" {
		return t.Ticket, nil
	}
	own, err := o.finderOf(q, queue, t).FindWaiting(ctx, t.ID)
	if err != nil && !errors.Is(err, drivers.ErrNotFound) { // if it is not found, a worker may have the message
		return "", err
	}
	if len(own) > 0 {
		if ticket, _ := own[0].Headers.Get(abi.HeaderTicket); ticket != "" {
			return ticket, nil
		}
	}
	twin, err := o.hasTwin(ctx, q, queue, Target{ID: t.ID, Jobs: t.Jobs}, own)
	if twin {
		err = fmt.Errorf("message %s is not delayed, so the broker of queue %s cannot cancel it by its entry, and another message "+
			"has the same id; name its ticket if it has one, or cancel without the entry: %w", t.ID, queue, drivers.ErrUnsupported)
	}
	return "", err
}

// hasTwin reports whether the broker's search or a host knows a second message of a target. own has the first message, or is
// empty if that one was delivered.
func (o *Operations) hasTwin(ctx context.Context, q drivers.Queue, queue string, t Target, own []*drivers.Delivery) (bool, error) {
	waiting, err := o.finderOf(q, queue, t).FindWaiting(ctx, t.ID)
	if err != nil && !errors.Is(err, drivers.ErrNotFound) && !errors.Is(err, drivers.ErrUnsupported) {
		return false, err
	}
	isOther := func(d *drivers.Delivery) bool { return len(own) == 0 || !d.EnqueuedAt.Equal(own[0].EnqueuedAt) }
	if len(waiting) > 1 || slices.ContainsFunc(waiting, isOther) {
		return true, nil
	}
	known, err := o.AllWaiting(ctx, ledger.Filter{Queue: queue, ID: t.ID})
	if err != nil && !errors.Is(err, ErrNoLedger) {
		return false, err
	}
	c := o.config().Queues[queue]
	held := slices.DeleteFunc(known.Items, func(w worker.Waiting) bool { return w.Worker == "" || !t.HasHandler(&c, w.Job) })
	return len(own)+len(held) > 1, nil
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
