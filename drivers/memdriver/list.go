package memdriver

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/finding"
	"github.com/guesthand/guesthand/drivers/internal/listing"
)

var _ drivers.Lister = (*queue)(nil)

// position is a message's place in a list.
type position struct {
	Rank  int64 // the due time of a delayed message in Unix ns, or else the message's place among the ready ones
	Entry uint64
}

func (a position) compare(b position) int {
	return cmp.Or(cmp.Compare(a.Rank, b.Rank), cmp.Compare(a.Entry, b.Entry))
}

// placed is a message with its position.
type placed struct {
	at position
	h  *msgHeap
	m  *message
}

// ListWaiting implements drivers.Lister. A heap has no order to continue from, so each page compares all positions.
func (q *queue) ListWaiting(ctx context.Context, o drivers.ListOptions) (drivers.Page, error) {
	page, err := listing.Begin[position](o)
	if err != nil {
		return drivers.Page{}, err
	}
	err = q.each(ctx, 1, func(_ int, now time.Time) error {
		for _, p := range q.s.firstAfter(page.At, o.Delayed, page.Room()) {
			if page.Room() > 0 {
				page.Add(p.at, drivers.Listed{Delivery: *q.s.describe(p.h, p.m, now), Entry: strconv.FormatUint(p.at.Entry, 10)})
			}
		}
		return nil
	})[0]
	return page.Result(), err
}

// firstAfter returns the first n delayed or ready messages after a position, in order.
func (s *store) firstAfter(after position, delayed bool, n int) (first []placed) {
	for _, h := range s.waitingHeaps() {
		if (h == &s.delayed) != delayed {
			continue
		}
		for _, m := range h.ms {
			at := position{Rank: int64(m.order), Entry: m.entry()}
			if delayed {
				at.Rank = m.due.UnixNano()
			}
			i, _ := slices.BinarySearchFunc(first, at, func(p placed, at position) int { return p.at.compare(at) })
			if i < n && at.compare(after) > 0 {
				first = slices.Insert(first[:min(len(first), n-1)], i, placed{at, h, m})
			}
		}
	}
	return first
}

// entry returns a number that no other message has. The caller holds the store's lock.
func (m *message) entry() uint64 {
	if m.number == 0 {
		m.number = m.sent.Number
	}
	if m.number == 0 { // the message was replayed
		m.number = numbers.Add(1)
	}
	return m.number
}

// At implements drivers.Lister.
func (q *queue) At(entry string, match func(*drivers.Delivery) bool) drivers.Finder {
	return finding.Func(func(ctx context.Context, action finding.Action, id string) ([]*drivers.Delivery, error) {
		return q.findAt(ctx, action, id, entry, match)
	})
}
