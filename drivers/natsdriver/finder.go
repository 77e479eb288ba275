package natsdriver

import (
	"context"
	"errors"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

// finder searches the streams of a queue for the messages that match accepts.
type finder struct {
	first  *searcher
	second func() *searcher // returns nil without a second stream; nil to search only the first
	match  func(*drivers.Delivery) bool
	entry  string // as in a query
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
	// A stream that keeps finished messages still has the original of a replayed message, and takes it for a ready one.
	if f.second == nil || f.second() == nil || !(errors.Is(err, drivers.ErrNotFound) || errors.Is(err, errReady)) {
		return ds, err
	}
	if ds, err := find(f.second(), ctx, w); !errors.Is(err, drivers.ErrNotFound) {
		return ds, err
	}
	return nil, err
}

// narrower is a queue's finder for all messages. It also implements drivers.Narrower and drivers.Lister.
type narrower struct{ finder }

// Narrow implements drivers.Narrower.
func (n narrower) Narrow(match func(*drivers.Delivery) bool) drivers.Finder {
	return finder{first: n.first, second: n.second, match: match}
}
