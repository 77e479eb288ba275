package worker

import (
	"context"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/admit"
	"github.com/guesthand/guesthand/host/limit"
)

// openRoom connects the queue to its waiting room.
func (q *queue) openRoom(c config.Queue, lease time.Duration) {
	w := q.worker
	q.room = w.rooms.NewRoom(c, admit.Options{
		Config: q.config, Lease: lease, RecordsStarts: q.starts != nil, Log: q.log, Priorities: q.driver.Info().Caps.Priorities,
		Jobs: w.Plugins.Jobs, Customer: q.customer, MayReceive: q.mayReceive, Keep: q.keep, Requeue: q.requeue,
		Warn:         func(key, text string, args ...any) { w.once.warn(q.log, key, text, args...) },
		Paused:       func(job string, now time.Time) time.Duration { return w.Pauses.left(q.name, job, now) },
		Limiter:      func() *limit.Limiter { return w.Limits(q.name) },
		DropLost:     func(m *admit.Message) bool { return q.dropLost(deliveryOf(m)) },
		EndCancelled: func(m *admit.Message) { q.endCancelled(deliveryOf(m)) },
	})
}

func deliveryOf(m *admit.Message) *delivery { return m.Owner.(*delivery) }

// keep puts a batch under leases, and notes which messages were cancelled or have stalled.
func (q *queue) keep(ms []*admit.Message, received []*drivers.Delivery) []*admit.Message {
	ds := q.leases.add(received)
	for i := range ds {
		d := &ds[i]
		if q.marked(d.Delivery) {
			q.leases.cancel(func(held *drivers.Delivery) bool { return held == d.Delivery })
		}
		q.recordStalls(d)
		ms = append(ms, &d.Message)
	}
	return ms
}

func (q *queue) requeue(m *admit.Message, s drivers.Settlement, inOrder bool) {
	if one := (settlement{d: deliveryOf(m), Settlement: s}); inOrder {
		q.settle.addInOrder(one)
	} else {
		q.settle.add(one)
	}
}

// putBack returns a delivery to the broker. Nothing of it ran, so nothing is counted.
func (q *queue) putBack(d *delivery, delay time.Duration) { q.room.PutBack(&d.Message, delay) }

// dropLost lets go of a delivery whose lease was lost, and reports whether it was.
func (q *queue) dropLost(d *delivery) bool {
	if !d.lost.Load() {
		return false
	}
	q.room.Pass(&d.Message)
	q.room.Left(&d.Message)
	q.leases.remove(d)
	return true
}

// SetAside addresses the messages of customers with very many of them in ms to their subqueues, so that they never stand in
// front of others. It returns these subqueues. It does nothing unless the queue is fair.
func SetAside(ctx context.Context, c config.Queue, q drivers.Queue, ms []drivers.Message) (used []string, err error) {
	return admit.SetAside(ctx, c, q, ms)
}

// Filled tells the worker that messages were sent to these subqueues of a fair queue.
func (w *Worker) Filled(queue string, subqueues []string) {
	if len(subqueues) > 0 {
		w.queues[queue].room.Filled(subqueues)
	}
}
