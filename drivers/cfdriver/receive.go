package cfdriver

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/copying"
	"github.com/guesthand/guesthand/drivers/internal/polling"
)

// polls says how a queue is polled.
func (q *queue) polls() polling.Options[*copying.Message] {
	return polling.Options[*copying.Message]{
		Broker: "Cloudflare", Log: q.log, Batch: batchMax, Parallel: parallel,
		Fresh: min(q.lease/3, 5*time.Second), // the lease cannot be renewed
		First: q.d.o.FirstPoll, Last: q.d.o.LastPoll,
		Rest: func(err error) time.Duration {
			var r *refusal
			if errors.As(err, &r) {
				return r.after
			}
			return 0
		},
	}
}

// Ask implements copying.Broker. The leases begin no earlier than the request.
func (q *queue) Ask(ctx context.Context, n int) ([]copying.Arrival, error) {
	at := time.Now()
	ms, err := q.pull(ctx, q.n.id, n, q.lease)
	got := make([]copying.Arrival, len(ms))
	for i := range ms {
		got[i] = copying.Arrival{Message: opened(&ms[i]), At: at}
	}
	if isMissing(err) {
		err = polling.Final(fmt.Errorf("receive %s: queue %s was deleted: %w", q.o.Name, q.n.queue, err))
	}
	return got, err
}

// opened reads a message that was pulled.
func opened(m *message) *copying.Message {
	c, broken := open(m)
	return &copying.Message{
		ID: m.ID, DefaultID: m.ID, Lease: m.LeaseID, Count: max(1, int(m.Attempts)), Sent: m.sent(),
		Content: c, Packed: c.e.Packed, Broken: broken,
	}
}

// End implements copying.Broker.
func (q *queue) End(ctx context.Context, ends []copying.End) []error {
	errs := make([]error, len(ends))
	polling.Batches(len(ends), batchMax, parallel, func(from, to int) {
		rs := make([]release, to-from)
		for i, e := range ends[from:to] {
			rs[i] = release{lease: e.Lease, retry: e.Stays, delay: e.Delay}
		}
		for i, err := range q.d.c.settle(ctx, q.n.id, rs) {
			var w *warning
			if errors.As(err, &w) && ends[from+i].Over() {
				err = fmt.Errorf("%w: %w", drivers.ErrLeaseLost, err)
			}
			errs[from+i] = err
		}
	})
	return errs
}
