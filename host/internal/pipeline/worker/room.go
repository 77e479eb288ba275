package worker

import (
	"context"
	"slices"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/pipeline/admit"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/store/limit"
)

// openRoom connects the queue to its waiting room.
func (q *queue) openRoom(c config.Queue) {
	w := q.worker
	q.room = w.rooms.NewRoom(c, admit.Options{
		Config: q.Config, Lease: q.Info.Lease, RecordsStarts: q.starts != nil, Log: q.Log, Priorities: q.Info.Caps.Priorities,
		Jobs: w.Plugins.Jobs, Customer: q.Customer, MayReceive: q.mayReceive, Keep: q.accept, Requeue: q.requeue, Warn: q.Warn,
		Paused:       func(job string, now time.Time) time.Duration { return w.Pauses.left(q.Name, job, now) },
		Limiter:      func() *limit.Limiter { return w.Limits(q.Name) },
		Handler:      q.handlerOf,
		Plans:        q.countPlans,
		Loaded:       hasModule,
		Demand:       w.Plugins.Demand,
		DropLost:     func(m *admit.Message) bool { return q.dropLost(deliveryOf(m)) },
		EndCancelled: func(m *admit.Message) { q.beginAttempt(deliveryOf(m), time.Now()).endCancelled() },
	})
}

// handlerOf implements admit.Options.Handler.
func (q *queue) handlerOf(job string) *config.Handler {
	p, _ := q.worker.Plugins.Acquire(job)
	if p == nil {
		return nil
	}
	defer p.Release()
	return p.Handler()
}

// countPlans implements admit.Options.Plans. Unless the queue lists its jobs, a plan counts even before its first deploy, because
// the slots may all be taken by then.
func (q *queue) countPlans() int {
	all, jobs := len(q.worker.Config().Plans), q.Config().Serves
	if all < 2 || len(jobs) == 0 {
		return all
	}
	plans := make([]string, 0, 8)
	for _, job := range jobs {
		if h := q.handlerOf(job); h != nil && h.Plan != "" && !slices.Contains(plans, h.Plan) {
			plans = append(plans, h.Plan)
		}
	}
	return len(plans)
}

func deliveryOf(m *admit.Message) *delivery { return m.Owner.(*delivery) }

// hasModule implements admit.Options.Loaded.
func hasModule(m *admit.Message, now time.Time) bool {
	p := deliveryOf(m).attempt.Plugin
	p.Use(now)
	return !p.Idle()
}

// roomRule turns the rule of a stage into a rule of the waiting room.
func roomRule(index int, rule stage.Rule) admit.Rule {
	return func(ctx context.Context, m *admit.Message, _ time.Time) (admit.Place, *admit.Wait) {
		a := &deliveryOf(m).attempt.Attempt
		if a.Skips(index) {
			return nil, nil
		}
		return rule(ctx, a)
	}
}

// accept starts to renew the leases of received messages, and appends the messages to ms. It also notices which of them were
// cancelled or have stalled before.
func (q *queue) accept(ms []*admit.Message, received []*drivers.Delivery) []*admit.Message {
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

// requeue hands the settler a message that the waiting room puts back.
func (q *queue) requeue(m *admit.Message, s drivers.Settlement, inOrder bool) {
	one := settlement{d: deliveryOf(m), Settlement: s}
	if inOrder {
		q.settler.addInOrder(one)
	} else {
		q.settler.add(one)
	}
}

// dropLost frees a delivery whose lease was lost, and returns true. It returns false for any other delivery.
func (q *queue) dropLost(d *delivery) bool {
	if !d.Lost() {
		return false
	}
	q.room.Pass(&d.Message)
	q.room.Left(&d.Message)
	q.leases.remove(d)
	return true
}

// Filled tells the worker that messages were sent to these subqueues of a fair queue.
func (w *Worker) Filled(queue string, subqueues []string) {
	if len(subqueues) > 0 {
		w.queues[queue].room.Filled(subqueues)
	}
}
