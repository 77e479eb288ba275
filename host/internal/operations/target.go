package operations

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/fleet/peers"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
)

// narrowedQueue is a queue in which only the messages of a target can be found.
type narrowedQueue struct {
	drivers.Queue
	drivers.Finder
}

// finderOf returns what finds only the messages of a target, or nil if the broker cannot.
func (o *Operations) finderOf(q drivers.Queue, queue string, t worker.Target) drivers.Finder {
	if !t.Narrow() {
		f, _ := q.(drivers.Finder)
		return f
	}
	c := o.Config().Queues[queue]
	match := func(d *drivers.Delivery) bool { return t.Selects(&c, d) }
	if l, ok := q.(drivers.Lister); ok && t.Entry != "" {
		return l.At(t.Entry, match)
	}
	if n, ok := q.(drivers.Narrower); ok && t.Entry == "" {
		return n.Narrow(match)
	}
	return nil
}

// cancelEntry drops the message at a target's entry, and reports whether it did. If it did not, rest is the target with which
// the cancellation must go on.
func (o *Operations) cancelEntry(ctx context.Context, queue string, t worker.Target) (dropped bool, rest worker.Target, err error) {
	rest = worker.Target{ID: t.ID, Jobs: t.Jobs, Ticket: t.Ticket}
	q, err := o.Brokers.Queue(ctx, queue)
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
func (o *Operations) ticketAt(ctx context.Context, q drivers.Queue, queue string, t worker.Target) (string, error) {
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
	twin, err := o.hasTwin(ctx, q, queue, worker.Target{ID: t.ID, Jobs: t.Jobs}, own)
	if twin {
		err = fmt.Errorf("message %s is not delayed, so the broker of queue %s cannot cancel it by its entry, and another message "+
			"has the same id; name its ticket if it has one, or cancel without the entry: %w", t.ID, queue, drivers.ErrUnsupported)
	}
	return "", err
}

// hasTwin reports whether the broker's search or a host knows a second message of a target. own has the first message, or is
// empty if that one was delivered.
func (o *Operations) hasTwin(ctx context.Context, q drivers.Queue, queue string, t worker.Target, own []*drivers.Delivery) (bool, error) {
	waiting, err := o.finderOf(q, queue, t).FindWaiting(ctx, t.ID)
	if err != nil && !errors.Is(err, drivers.ErrNotFound) && !errors.Is(err, drivers.ErrUnsupported) {
		return false, err
	}
	isOther := func(d *drivers.Delivery) bool { return len(own) == 0 || !d.EnqueuedAt.Equal(own[0].EnqueuedAt) }
	if len(waiting) > 1 || slices.ContainsFunc(waiting, isOther) {
		return true, nil
	}
	known, err := o.Lookup().AllWaiting(ctx, ledger.Filter{Queue: queue, ID: t.ID})
	if err != nil && !errors.Is(err, peers.ErrNoLedger) {
		return false, err
	}
	c := o.Config().Queues[queue]
	held := slices.DeleteFunc(known.Items, func(w worker.Waiting) bool { return w.Worker == "" || !t.HasHandler(&c, w.Job) })
	return len(own)+len(held) > 1, nil
}
