package natsdriver

import (
	"context"
	"errors"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

// finder searches the streams of a queue for the messages that match accepts.
type finder struct {
	first, second *queue // only a fair queue has a second stream
	match         func(*drivers.Delivery) bool
}

// FindWaiting implements drivers.Finder.
func (f finder) FindWaiting(ctx context.Context, id string) ([]*drivers.Delivery, error) {
	return f.inEither(ctx, wanted{id: id, match: f.match}, (*queue).findWaiting)
}

// DropWaiting implements drivers.Finder.
func (f finder) DropWaiting(ctx context.Context, id string) ([]*drivers.Delivery, error) {
	return f.inEither(ctx, wanted{id: id, match: f.match}, (*queue).dropWaiting)
}

// PromoteWaiting implements drivers.Finder.
func (f finder) PromoteWaiting(ctx context.Context, id string) ([]*drivers.Delivery, error) {
	return f.PromoteEnqueued(ctx, id, time.Time{})
}

// PromoteEnqueued implements drivers.TimedFinder.
func (f finder) PromoteEnqueued(ctx context.Context, id string, at time.Time) ([]*drivers.Delivery, error) {
	return f.inEither(ctx, wanted{id: id, sent: at, match: f.match}, (*queue).promoteWaiting)
}

// inEither searches the second stream if the first does not have the message.
func (f finder) inEither(ctx context.Context, w wanted,
	find func(*queue, context.Context, wanted) ([]*drivers.Delivery, error)) ([]*drivers.Delivery, error) {
	ds, err := find(f.first, ctx, w)
	if f.second != nil && errors.Is(err, drivers.ErrNotFound) {
		return find(f.second, ctx, w)
	}
	return ds, err
}

func (q *queue) finder(match func(*drivers.Delivery) bool) finder {
	return finder{first: q, match: match}
}

// Narrow implements drivers.Narrower.
func (q *queue) Narrow(match func(*drivers.Delivery) bool) drivers.Finder {
	return q.finder(match)
}

// FindWaiting implements drivers.Finder.
func (q *queue) FindWaiting(ctx context.Context, id string) ([]*drivers.Delivery, error) {
	return q.finder(nil).FindWaiting(ctx, id)
}

// DropWaiting implements drivers.Finder.
func (q *queue) DropWaiting(ctx context.Context, id string) ([]*drivers.Delivery, error) {
	return q.finder(nil).DropWaiting(ctx, id)
}

// PromoteWaiting implements drivers.Finder.
func (q *queue) PromoteWaiting(ctx context.Context, id string) ([]*drivers.Delivery, error) {
	return q.finder(nil).PromoteWaiting(ctx, id)
}

// PromoteEnqueued implements drivers.TimedFinder.
func (q *queue) PromoteEnqueued(ctx context.Context, id string, at time.Time) ([]*drivers.Delivery, error) {
	return q.finder(nil).PromoteEnqueued(ctx, id, at)
}

func (f fairQueue) finder(match func(*drivers.Delivery) bool) finder {
	return finder{first: f.queue, second: f.second, match: match}
}

// Narrow implements drivers.Narrower.
func (f fairQueue) Narrow(match func(*drivers.Delivery) bool) drivers.Finder {
	return f.finder(match)
}

// FindWaiting implements drivers.Finder.
func (f fairQueue) FindWaiting(ctx context.Context, id string) ([]*drivers.Delivery, error) {
	return f.finder(nil).FindWaiting(ctx, id)
}

// DropWaiting implements drivers.Finder.
func (f fairQueue) DropWaiting(ctx context.Context, id string) ([]*drivers.Delivery, error) {
	return f.finder(nil).DropWaiting(ctx, id)
}

// PromoteWaiting implements drivers.Finder.
func (f fairQueue) PromoteWaiting(ctx context.Context, id string) ([]*drivers.Delivery, error) {
	return f.finder(nil).PromoteWaiting(ctx, id)
}

// PromoteEnqueued implements drivers.TimedFinder.
func (f fairQueue) PromoteEnqueued(ctx context.Context, id string, at time.Time) ([]*drivers.Delivery, error) {
	return f.finder(nil).PromoteEnqueued(ctx, id, at)
}
