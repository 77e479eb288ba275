package operations

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/fleet/peers"
	"github.com/guesthand/guesthand/host/internal/pipeline/admit/merge"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
	"github.com/guesthand/guesthand/host/logkey"
)

// ErrNotCancelled is the answer if a message was found and had ended in another way.
var ErrNotCancelled = errors.New("not cancelled")

// Cancelled says when a cancelled message ends.
type Cancelled string

// It has ended, or a mark ends it when a host has it.
const (
	CancelledNow   Cancelled = "cancelled"
	CancelledLater Cancelled = "at-next-delivery"
)

// CancelTarget ends the messages that t selects with the outcome cancelled.
func (o *Operations) CancelTarget(ctx context.Context, queue string, t worker.Target) (Cancelled, error) {
	if len(t.Ticket) > drivers.MaxName || slices.ContainsFunc(t.Jobs, func(job string) bool { return len(job) > drivers.MaxName }) {
		return "", fmt.Errorf("a job or a ticket has at most %d bytes: %w", drivers.MaxName, drivers.ErrInvalid)
	}
	t.Jobs = slices.Compact(slices.Sorted(slices.Values(t.Jobs)))
	if err := o.Brokers.Known(queue); err != nil {
		return "", err
	}
	state, err := o.cancelTarget(ctx, queue, t)
	if err == nil {
		o.freeKey(ctx, queue, t)
	}
	return state, err
}

// freeTime is how long the store may take to note a cancellation.
const freeTime = 5 * time.Second

// freeKey keeps all hosts from merging unique messages into a cancelled one. It does not ask whether a handler is unique,
// because that may stand in a sidecar on another host.
func (o *Operations) freeKey(ctx context.Context, queue string, t worker.Target) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), freeTime)
	defer cancel()
	options := merge.Bucket
	options.Existing = true // without the bucket, nothing is merged
	err := merge.Cancel(ctx, o.Brokers.Bucket(o.Config().BucketBroker(queue), options), queue, t.ID, o.handlersOf(queue, t)...)
	if err != nil && !errors.Is(err, drivers.ErrNotFound) && !errors.Is(err, drivers.ErrUnsupported) {
		o.Logger().Warn(
			"could not note a cancellation in the store; if the message was unique, others may be merged into it for 5 seconds",
			logkey.Queue, queue, logkey.ID, t.ID, logkey.Error, err)
	}
}

// handlersOf returns the handlers that run the messages of a target, or nothing if it names no job.
func (o *Operations) handlersOf(queue string, t worker.Target) []string {
	c := o.Config().Queues[queue]
	handlers := slices.Clone(t.Jobs)
	for _, job := range t.Jobs {
		handlers = append(handlers, c.Route(job))
	}
	slices.Sort(handlers)
	return slices.Compact(handlers)
}

func (o *Operations) cancel(ctx context.Context, queue string, m worker.Mark) (Cancelled, error) {
	id := m.ID
	held := o.cancelHeld(queue, m.Target)
	if len(held) == 0 {
		state, err := o.cancelAtBroker(ctx, queue, m)
		if errors.Is(err, drivers.ErrNotFound) {
			held = o.cancelHeld(queue, m.Target) // it was received in between
		}
		if len(held) == 0 {
			return state, err
		}
	}
	state := CancelledNow
	for _, c := range held {
		select {
		case <-c.Done:
		case <-ctx.Done():
			return "", fmt.Errorf("message %s was told to stop and has not ended yet: %w", id, ctx.Err())
		}
		switch c.Outcome {
		case string(abi.Cancelled):
		case "": // it was put back at the same moment
			var err error
			if state, err = o.cancelAtBroker(ctx, queue, m); err != nil {
				return "", err
			}
		default:
			return "", fmt.Errorf("%w: message %s ended in %s before that", ErrNotCancelled, id, c.Outcome)
		}
	}
	return state, nil
}

func (o *Operations) cancelHeld(queue string, t worker.Target) []*worker.Cancellation {
	if o.Worker == nil {
		return nil
	}
	return o.Worker.Cancel(queue, t)
}

// cancelAtBroker cancels a message that this host does not hold.
func (o *Operations) cancelAtBroker(ctx context.Context, queue string, m worker.Mark) (Cancelled, error) {
	q, err := o.Brokers.Queue(ctx, queue)
	if err != nil {
		return "", err
	}
	c := o.cancellerOf(q, queue, m.Target)
	if c == nil {
		return o.cancelLater(ctx, q, queue, m, drivers.ErrUnsupported)
	}
	removed, err := c.DropWaiting(ctx, m.ID)
	if errors.Is(err, drivers.ErrNotFound) && o.Config().Queues[queue].Format == "celery" {
		task, failed := peers.WithAlias(ctx, q, m.ID)
		if err = cmp.Or(failed, err); task != nil {
			m.ID = task.ID
			return o.cancel(ctx, queue, m)
		}
	}
	if err != nil {
		return o.cancelLater(ctx, q, queue, m, err)
	}
	o.reportDropped(queue, removed)
	return CancelledNow, nil
}

// reportDropped records the end of cancelled messages that the broker has removed.
func (o *Operations) reportDropped(queue string, removed []*drivers.Delivery) {
	if o.Worker != nil {
		o.Worker.Cancelled(queue, removed)
	} else {
		o.results.KeepCancelled(queue, removed)
	}
}

// cancellerOf returns what drops only the messages of a target, or nil if the broker cannot.
func (o *Operations) cancellerOf(q drivers.Queue, queue string, t worker.Target) drivers.Canceller {
	if t.Narrow() {
		f := o.finderOf(q, queue, t)
		if f == nil {
			return nil
		}
		q = narrowedQueue{q, f}
	}
	c, ok := q.(drivers.Canceller)
	if !ok {
		return nil
	}
	return o.Features().Canceller(queue, q, c)
}

// cancelTarget cancels the message at a target's entry, or else the messages that the rest of the target selects.
func (o *Operations) cancelTarget(ctx context.Context, queue string, t worker.Target) (Cancelled, error) {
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
