package memdriver

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/finding"
	"github.com/guesthand/guesthand/drivers/internal/records"
)

var _ drivers.Finder = (*queue)(nil)

// FindWaiting implements drivers.Finder.
func (q *queue) FindWaiting(ctx context.Context, id string) ([]*drivers.Delivery, error) {
	return q.find(ctx, finding.Look, id, nil)
}

// DropWaiting implements drivers.Finder.
func (q *queue) DropWaiting(ctx context.Context, id string) ([]*drivers.Delivery, error) {
	return q.find(ctx, finding.Drop, id, nil)
}

// PromoteWaiting implements drivers.Finder.
func (q *queue) PromoteWaiting(ctx context.Context, id string) ([]*drivers.Delivery, error) {
	return q.find(ctx, finding.Promote, id, nil)
}

// Narrow implements drivers.Narrower.
func (q *queue) Narrow(match func(*drivers.Delivery) bool) drivers.Finder {
	return finding.Func(func(ctx context.Context, action finding.Action, id string) ([]*drivers.Delivery, error) {
		return q.find(ctx, action, id, match)
	})
}

// find acts on the waiting messages with an id, and returns them. match may be nil.
func (q *queue) find(ctx context.Context, action finding.Action, id string,
	match func(*drivers.Delivery) bool) (ds []*drivers.Delivery, err error) {
	err = q.each(ctx, 1, func(_ int, now time.Time) error {
		var heaps []*msgHeap
		for l := range q.s.ready {
			heaps = append(heaps, &q.s.deferred[l], &q.s.ready[l])
		}
		heaps = append(heaps, &q.s.delayed)
		for _, h := range slices.AppendSeq(heaps, maps.Values(q.s.subqueues)) {
			for _, m := range slices.Clone(h.ms) {
				if m.id != id {
					continue
				}
				d := &drivers.Delivery{ID: m.id, Job: m.job, Headers: m.headers.Clone(), Payload: slices.Clone(m.payload),
					EnqueuedAt: m.enqueued, Received: now, Carry: records.Clone(m.carry)}
				d.Steer()
				if h == &q.s.delayed {
					d.NotBefore = m.due
				}
				if match != nil && !match(d) {
					continue
				}
				q.act(action, h, m)
				ds = append(ds, d)
			}
		}
		if len(ds) == 0 {
			return drivers.ErrNotFound
		}
		return nil
	})[0]
	return ds, err
}

// act drops or promotes a message of the heap h.
func (q *queue) act(action finding.Action, h *msgHeap, m *message) {
	switch {
	case action == finding.Drop:
		q.s.remove(h, m)
		q.s.bytes -= len(m.payload)
	case action == finding.Promote && h == &q.s.delayed:
		h.remove(m)
		q.s.append(m)
	}
}
