package worker

import (
	"context"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/admit"
	"github.com/guesthand/guesthand/host/policy"
)

// Cancellation is a message that was told to stop.
type Cancellation struct {
	// Done is closed when the message has left this host.
	Done chan struct{}
	// Outcome is how the message ended; "" if it was put back to run again. It may be read once Done is closed.
	Outcome string
}

// Cancel stops the deliveries with this id that this host holds, running or not. There are none if it holds none.
func (w *Worker) Cancel(queue, id string) []*Cancellation {
	return w.CancelTarget(queue, Target{ID: id})
}

// CancelTarget is Cancel for the messages that a target selects.
func (w *Worker) CancelTarget(queue string, t Target) []*Cancellation {
	return w.cancelIf(queue, t.Selects)
}

// CancelMarked is Cancel for the messages that a mark is meant for.
func (w *Worker) CancelMarked(queue string, m Mark) []*Cancellation {
	return w.cancelIf(queue, func(_ *config.Queue, d *drivers.Delivery) bool { return w.queues[queue].cancels(m, d) })
}

func (w *Worker) cancelIf(queue string, meant func(*config.Queue, *drivers.Delivery) bool) []*Cancellation {
	q := w.queues[queue]
	if q == nil {
		return nil
	}
	c := q.config()
	return q.leases.cancel(func(d *drivers.Delivery) bool { return meant(c, d) })
}

func (l *leases) cancel(meant func(*drivers.Delivery) bool) (all []*Cancellation) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for d := l.head.next; d != &l.head; d = d.next {
		if !meant(d.Delivery) {
			continue
		}
		c := d.cancel.Load()
		if c == nil {
			c = &Cancellation{Done: make(chan struct{})}
			d.cancel.Store(c)
		}
		d.stop(abi.Cancelled) // under the lock: after a removal, its slot runs another message
		all = append(all, c)
	}
	return all
}

// answerCancel tells the one who cancelled the message how it ended.
func (d *delivery) answerCancel() {
	if c := d.cancel.Load(); c != nil {
		if d.attempt != nil && d.attempt.ended {
			c.Outcome = d.attempt.outcome
		}
		close(c.Done)
	}
}

// endCancelled ends a message that was cancelled before a run of it began.
func (q *queue) endCancelled(d *delivery) {
	a := q.newAttempt(d)
	a.message = policy.Message{Tally: d.Carry.Tally}
	if a.committedBefore(context.Background()) {
		return
	}
	end := abi.End{Cause: abi.Cancelled}
	a.settle(end, policy.Decide(end, a.message, a.policy, time.Now(), nil))
}

// Cancelled reports messages that were cancelled while they waited at the broker, which has removed them.
func (w *Worker) Cancelled(queue string, removed []*drivers.Delivery) {
	q := w.queues[queue]
	outcome := string(abi.Cancelled)
	for _, d := range removed {
		q.storeRevoked(d)
		q.room.Forget(d.ID)
		a := &attempt{q: q, d: &delivery{Message: admit.Message{Delivery: d}}, job: q.route(d.Job), outcome: outcome,
			end: abi.End{Cause: abi.Cancelled}, message: policy.Message{Tally: d.Carry.Tally},
			decision: policy.Decision{Verdict: drivers.Ack, Tally: d.Carry.Tally, Reason: outcome}}
		if ends := a.appendEnd(nil); ends != nil {
			q.kept.Keep(ends)
		}
		a.reply()
		a.announce(drivers.Settlement{Verdict: drivers.Ack})
		a.report(nil)
	}
}

// InFlight returns how many messages of a queue this host holds.
func (w *Worker) InFlight(queue string) int {
	if q := w.queues[queue]; q != nil {
		return q.leases.count()
	}
	return 0
}
