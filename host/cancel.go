package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/hint"
	"github.com/guesthand/guesthand/host/internal/admit/merge"
	"github.com/guesthand/guesthand/host/internal/cohort"
	"github.com/guesthand/guesthand/host/internal/peers"
	"github.com/guesthand/guesthand/host/ledger"
	"github.com/guesthand/guesthand/host/logkey"
	"github.com/guesthand/guesthand/host/worker"
)

// Cancel implements Service.
func (o *Operations) Cancel(ctx context.Context, queue, id string) (Cancelled, error) {
	if err := o.brokers.known(queue); err != nil {
		return "", err
	}
	state, err := o.cancel(ctx, queue, id)
	if err == nil {
		o.freeKey(ctx, queue, id)
	}
	return state, err
}

// freeTime is how long the store may take to note a cancellation.
const freeTime = 5 * time.Second

// freeKey keeps all hosts from merging unique messages into a cancelled one. It does not ask whether a handler is unique,
// because that may stand in a sidecar on another host.
func (o *Operations) freeKey(ctx context.Context, queue, id string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), freeTime)
	defer cancel()
	options := merge.Bucket
	options.Existing = true // without the bucket, nothing is merged
	err := merge.Cancel(ctx, o.brokers.bucket(o.config().BucketBroker(queue), options), queue, id)
	if err != nil && !errors.Is(err, drivers.ErrNotFound) && !errors.Is(err, drivers.ErrUnsupported) {
		cmp.Or(o.brokers.options.Logger, slog.Default()).Warn(
			"could not note a cancellation in the store; if the message was unique, others may be merged into it for 5 seconds",
			logkey.Queue, queue, logkey.ID, id, logkey.Error, err)
	}
}

func (o *Operations) cancel(ctx context.Context, queue, id string) (Cancelled, error) {
	held := o.cancelHeld(queue, id)
	if len(held) == 0 {
		state, err := o.cancelAtBroker(ctx, queue, id)
		if errors.Is(err, drivers.ErrNotFound) {
			held = o.cancelHeld(queue, id) // it was received in between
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
			if state, err = o.cancelAtBroker(ctx, queue, id); err != nil {
				return "", err
			}
		default:
			return "", fmt.Errorf("%w: message %s ended in %s before that", ErrNotCancelled, id, c.Outcome)
		}
	}
	return state, nil
}

func (o *Operations) cancelHeld(queue, id string) []*worker.Cancellation {
	if o.worker == nil {
		return nil
	}
	return o.worker.Cancel(queue, id)
}

// cancelAtBroker cancels a message that this host does not hold.
func (o *Operations) cancelAtBroker(ctx context.Context, queue, id string) (Cancelled, error) {
	q, err := o.brokers.Queue(ctx, queue)
	if err != nil {
		return "", err
	}
	c, ok := q.(drivers.Canceller)
	if !ok {
		return o.cancelLater(ctx, q, queue, id, drivers.ErrUnsupported)
	}
	if store := o.cohortsOf(queue); store != nil {
		c = cohort.Canceller{Canceller: c, Queue: q, Name: queue, Store: store}
	}
	removed, err := c.DropWaiting(ctx, id)
	if err != nil {
		return o.cancelLater(ctx, q, queue, id, err)
	}
	if o.worker != nil {
		o.worker.Cancelled(queue, removed)
	}
	return CancelledNow, nil
}

// cancelLater marks a message that was not found at its broker. The host that has the message, or gets it next,
// then cancels it. notFound is the broker's answer.
func (o *Operations) cancelLater(ctx context.Context, q drivers.Queue, queue, id string, notFound error) (Cancelled, error) {
	searched := errors.Is(notFound, drivers.ErrNotFound)
	if !searched && !errors.Is(notFound, drivers.ErrUnsupported) {
		return "", fmt.Errorf("message %s of queue %s: %w", id, queue, notFound)
	}
	if err := o.hasEnded(ctx, queue, id); err != nil {
		return "", err
	}
	if searched {
		// Then only another host can have it, and only if the broker's search covers messages that are ready.
		n, err := q.Counts(ctx)
		if err != nil {
			return "", fmt.Errorf("message %s of queue %s: %w", id, queue, err)
		}
		here := 0
		if o.worker != nil {
			here = o.worker.InFlight(queue)
		}
		if n.InFlight <= here || !q.Info().Caps.FindReady {
			return "", fmt.Errorf("message %s of queue %s: %w", id, queue, notFound)
		}
	}
	err := peers.Change(ctx, o.peers.Of(queue), func(s *peers.State) error { return s.Cancel(queue, id) })
	if errors.Is(err, drivers.ErrUnsupported) {
		return "", fmt.Errorf("message %s is not in this host's hands, and the broker of queue %s cannot find it: "+
			"name a broker in [store], so that it can be cancelled at its next delivery: %w", id, queue, drivers.ErrUnsupported)
	}
	if err != nil {
		return "", fmt.Errorf("message %s of queue %s could not be marked as cancelled: %w", id, queue, err)
	}
	return CancelledLater, nil
}

// hasEnded returns an error if the message is known to be finished.
func (o *Operations) hasEnded(ctx context.Context, queue, id string) error {
	rows, err := o.lookup().LastRuns(ctx, queue, id)
	if err != nil {
		return err
	}
	if len(rows) == 0 {
		return nil
	}
	switch last := rows[0]; last.Settlement {
	case ledger.Acked, ledger.Rejected:
		return fmt.Errorf("%w: message %s ended in %s at %s", ErrNotCancelled, id, last.Outcome, last.Finished.Format(time.RFC3339))
	case ledger.DeadLettered: // unless it was replayed since
		letters, err := o.Dead(ctx, queue)
		if err != nil {
			return nil //nolint:nilerr // the broker cannot tell
		}
		if found, err := letters.GetDead(ctx, id); err == nil && len(found) > 0 {
			return fmt.Errorf("%w: message %s is a dead letter; to remove it: %s", ErrNotCancelled, id,
				hint.Command("guesthand dead drop", queue, id))
		}
	}
	return nil
}
