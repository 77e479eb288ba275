package memdriver

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

var _ drivers.Subqueues = (*queue)(nil)

// ListSubqueues implements drivers.Subqueues.
func (q *queue) ListSubqueues(ctx context.Context) (names []string, err error) {
	err = q.each(ctx, 1, func(int, time.Time) error {
		names = slices.Collect(maps.Keys(q.s.subqueues))
		return nil
	})[0]
	return names, err
}

// ReceiveFrom implements drivers.Subqueues.
func (q *queue) ReceiveFrom(ctx context.Context, want map[string]int) (map[string][]*drivers.Delivery, error) {
	got := map[string][]*drivers.Delivery{}
	err := q.each(ctx, 1, func(_ int, now time.Time) error {
		for name, n := range want {
			for len(got[name]) < n && q.s.subqueues[name] != nil {
				got[name] = append(got[name], q.s.hold(q, q.s.subqueues[name], now))
			}
		}
		return nil
	})[0]
	for _, ds := range got {
		detach(ds)
	}
	return got, err
}

// setAside adds m to its subqueue.
func (s *store) setAside(m *message) {
	if s.subqueues[m.subqueue] == nil {
		s.subqueues[m.subqueue] = &msgHeap{less: byOrder}
	}
	s.subqueues[m.subqueue].add(m)
	s.aside++
}

// remove takes m out of its heap, which may be a subqueue.
func (s *store) remove(h *msgHeap, m *message) {
	h.remove(m)
	if m.subqueue == "" {
		return
	}
	if h.Len() == 0 {
		delete(s.subqueues, m.subqueue)
	}
	m.subqueue = ""
	s.aside--
}
