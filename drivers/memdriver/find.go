package memdriver

import (
	"context"
	"maps"
	"slices"
	"strconv"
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
	match func(*drivers.Delivery) bool) ([]*drivers.Delivery, error) {
	return q.findAt(ctx, action, id, "", match)
}

// findAt is find for only the message with an entry, unless entry is "".
func (q *queue) findAt(ctx context.Context, action finding.Action, id, entry string,
	match func(*drivers.Delivery) bool) (ds []*drivers.Delivery, err error) {
	err = q.each(ctx, 1, func(_ int, now time.Time) error {
		for _, h := range q.s.waitingHeaps() {
			for _, m := range slices.Clone(h.ms) {
				if m.id != id || (entry != "" && entry != strconv.FormatUint(m.entry(), 10)) {
					continue
				}
				d := q.s.describe(h, m, now)
				if match != nil && !match(d) {
					continue
				}
				d.Payload = slices.Clone(d.Payload)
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

// waitingHeaps returns the heaps of all messages that no worker has.
func (s *store) waitingHeaps() (heaps []*msgHeap) {
	for l := range s.ready {
		heaps = append(heaps, &s.deferred[l], &s.ready[l])
	}
	return slices.AppendSeq(append(heaps, &s.delayed), maps.Values(s.subqueues))
}

// describe returns a message of the heap h without a lease. The payload is still the store's own.
func (s *store) describe(h *msgHeap, m *message, now time.Time) *drivers.Delivery {
	d := &drivers.Delivery{ID: m.id, Job: m.job, Headers: m.headers.Clone(), Payload: m.payload,
		EnqueuedAt: m.enqueued, Received: now, Carry: records.Clone(m.carry)}
	d.Steer()
	if h == &s.delayed {
		d.NotBefore = m.due
	}
	return d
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
