package operations

import (
	"context"
	"fmt"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
)

// PromoteTarget starts the delayed messages now that t selects.
func (o *Operations) PromoteTarget(ctx context.Context, queue string, t worker.Target) error {
	q, err := o.Brokers.Queue(ctx, queue)
	if err != nil {
		return err
	}
	return o.promote(ctx, o.finderOf(q, queue, t), queue, t.ID, time.Time{})
}

// promote starts the delayed messages now that f finds. f is nil if the broker finds none. enqueued may be zero.
func (o *Operations) promote(ctx context.Context, f drivers.Finder, queue, id string, enqueued time.Time) (err error) {
	if f == nil {
		return fmt.Errorf("the broker of queue %s cannot find a waiting message by its id, so it runs at its own time: %w",
			queue, drivers.ErrUnsupported)
	}
	if timed, ok := f.(drivers.TimedFinder); ok && !enqueued.IsZero() {
		_, err = timed.PromoteEnqueued(ctx, id, enqueued)
	} else {
		_, err = f.PromoteWaiting(ctx, id)
	}
	if err != nil {
		return fmt.Errorf("message %s does not wait in queue %s: %w", id, queue, err)
	}
	if o.Worker != nil {
		o.Worker.Promoted(queue, id)
	}
	return nil
}
