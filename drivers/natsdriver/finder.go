package natsdriver

import (
	"context"
	"errors"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

// finder searches the streams of a queue for the messages that match accepts.
type finder struct {
	first, second *searcher // only a fair queue has a second stream
	match         func(*drivers.Delivery) bool
	entry         string // as in a query
}

// FindWaiting implements drivers.Finder.
func (f finder) FindWaiting(ctx context.Context, id string) ([]*drivers.Delivery, error) {
	return f.searchStreams(ctx, query{id: id, match: f.match}, (*searcher).findWaiting)
}

// DropWaiting implements drivers.Finder.
func (f finder) DropWaiting(ctx context.Context, id string) ([]*drivers.Delivery, error) {
	return f.searchStreams(ctx, query{id: id, match: f.match}, (*searcher).dropWaiting)
}

// PromoteWaiting implements drivers.Finder.
func (f finder) PromoteWaiting(ctx context.Context, id string) ([]*drivers.Delivery, error) {
	return f.PromoteEnqueued(ctx, id, time.Time{})
}

// PromoteEnqueued implements drivers.TimedFinder.
func (f finder) PromoteEnqueued(ctx context.Context, id string, at time.Time) ([]*drivers.Delivery, error) {
	return f.searchStreams(ctx, query{id: id, sent: at, match: f.match}, (*searcher).promoteWaiting)
}

// searchStreams searches the second stream if the first does not have the message.
func (f finder) searchStreams(ctx context.Context, w query,
	find func(*searcher, context.Context, query) ([]*drivers.Delivery, error)) ([]*drivers.Delivery, error) {
	w.entry = f.entry
	ds, err := find(f.first, ctx, w)
	if f.second != nil && errors.Is(err, drivers.ErrNotFound) {
		return find(f.second, ctx, w)
	}
	return ds, err
}

// narrower is a queue's finder for all messages. It also implements drivers.Narrower and drivers.Lister.
type narrower struct{ finder }

// Narrow implements drivers.Narrower.
func (n narrower) Narrow(match func(*drivers.Delivery) bool) drivers.Finder {
	return finder{first: n.first, second: n.second, match: match}
}
