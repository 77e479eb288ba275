package peers

import (
	"context"
	"errors"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/worker"
	"github.com/guesthand/guesthand/host/ledger"
)

// shownPayload is how many bytes of its payload the answer about one unfinished message has.
const shownPayload = 1 << 20

// Content returns the payload and the headers of an unfinished message. It returns nil if another host holds the message, or
// if the broker cannot find the message in time. visible is as in a BacklogQuery.
func (l Lookup) Content(ctx context.Context, w worker.Waiting, visible func(worker.Waiting) bool) (content *ledger.Message, err error) {
	c := l.Config().Queues[w.Queue]
	take := func(d *drivers.Delivery) {
		meant := d.ID == w.ID && c.Route(d.Job) == w.Job && (worker.Target{ID: w.ID, Ticket: w.Ticket}).Selects(&c, d)
		if content == nil && meant && visible(l.atBroker(c, d)) {
			content = contentOf(d, len(d.Payload), shownPayload)
		}
	}
	if l.Worker != nil {
		l.Worker.EachHeld(w.Queue, take)
	}
	if content != nil || w.Worker != "" || c.Name == "" { // the queue may be one of an earlier configuration
		return content, nil
	}
	ctx, cancel := context.WithTimeout(ctx, findBudget)
	defer cancel()
	q, err := l.Queue(ctx, w.Queue)
	finder, ok := q.(drivers.Finder)
	if !ok {
		return nil, err
	}
	ds, err := finder.FindWaiting(ctx, w.ID)
	for _, d := range ds {
		take(d)
	}
	if errors.Is(err, drivers.ErrNotFound) || errors.Is(err, drivers.ErrUnsupported) || errors.Is(err, context.DeadlineExceeded) {
		err = nil
	}
	return content, err
}
