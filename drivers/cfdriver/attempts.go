package cfdriver

import (
	"context"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"
)

const (
	// enoughLookups is how many messages without counts in the store convince a driver that attempts start at 1.
	enoughLookups = 20
	// lookupWait is how long the store may take to answer about the messages of one pull.
	lookupWait = time.Second
)

// start is what a driver knows about the first value of a message's attempts. It is 1 in Cloudflare's documentation,
// but the service has been seen to start at 0.
type start struct {
	zero    atomic.Bool
	lookups atomic.Int64 // how often the store was asked
}

// pull takes messages from the queue with this id. Their attempts include the current delivery.
func (q *queue) pull(ctx context.Context, id string, n int, lease time.Duration) ([]message, error) {
	ms, err := q.d.c.pull(ctx, id, n, lease)
	s := &q.d.start
	if !s.zero.Load() && (slices.ContainsFunc(ms, func(m message) bool { return m.Attempts == 0 }) ||
		id == q.n.id && q.ranBefore(ctx, ms)) {
		s.zero.Store(true)
	}
	if s.zero.Load() {
		for i := range ms {
			ms[i].Attempts++
		}
	}
	return ms, err
}

// ranBefore reports whether a message with 1 attempt has counts in the store. A host that has just started may get
// only such messages.
func (q *queue) ranBefore(ctx context.Context, ms []message) bool {
	if q.n.own || q.d.o.Store == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, lookupWait) // the leases are running
	defer cancel()
	return slices.ContainsFunc(ms, func(m message) bool {
		if m.Attempts != 1 || q.d.start.lookups.Add(1) > enoughLookups {
			return false
		}
		_, found, err := q.place.Get(ctx, m.ID)
		if err != nil {
			q.log.Debug("could not ask the store whether a message has run before", slog.Any("error", err))
		}
		return found
	})
}
