package worker

import (
	"context"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/policy"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
)

// Cancellation lets the caller of Cancel wait for the end of one message.
type Cancellation struct {
	// Done is closed when the message has left this host.
	Done chan struct{}
	// Outcome is how the message ended, or "" if the message was put back to run again. It may be read once Done is closed.
	Outcome string
}

// Cancel stops the messages that this host holds and that the target selects, whether or not they are running. It returns one
// Cancellation for each of these messages.
func (w *Worker) Cancel(queue string, t Target) []*Cancellation {
	return w.cancelIf(queue, t.Selects)
}

// CancelMarked is Cancel for the messages that a mark is meant for.
func (w *Worker) CancelMarked(queue string, m Mark) []*Cancellation {
	return w.cancelIf(queue, func(_ *config.Queue, d *drivers.Delivery) bool { return w.queues[queue].cancels(m, d) })
}

// CancelIf is Cancel for the messages for which meant returns true. meant must return at once.
func (w *Worker) CancelIf(queue string, meant func(*drivers.Delivery) bool) {
	w.cancelIf(queue, func(_ *config.Queue, d *drivers.Delivery) bool { return meant(d) })
}

func (w *Worker) cancelIf(queue string, meant func(*config.Queue, *drivers.Delivery) bool) []*Cancellation {
	q := w.queues[queue]
	if q == nil {
		return nil
	}
	c := q.Config()
	return q.leases.cancel(func(d *drivers.Delivery) bool { return meant(c, d) })
}

// cancel stops each delivery for which meant returns true.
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
		d.stop(abi.Cancelled) // this needs the lock, because after leases.remove the slot runs another message
		all = append(all, c)
	}
	return all
}

// answerCancel tells whoever has cancelled the message how it has ended.
func (d *delivery) answerCancel() {
	c := d.cancel.Load()
	if c == nil {
		return
	}
	if d.attempt != nil && d.attempt.Finished {
		c.Outcome = d.attempt.End().Word()
	}
	close(c.Done)
}

// endCancelled ends a message that was cancelled before its run began. It also works while the queue stops.
func (a *attempt) endCancelled() {
	a.carryOut(context.Background(), stage.EndUnlessDone(stage.Cancelled("")))
}

// Cancelled reports messages that were cancelled while they waited at the broker. The broker has already removed them.
func (w *Worker) Cancelled(queue string, removed []*drivers.Delivery) {
	q := w.queues[queue]
	for _, d := range removed {
		a := &attempt{q: q, Attempt: stage.Attempt{Delivery: d, Queue: &q.Queue, Job: q.route(d.Job), Removed: true,
			Facts: policy.Message{Tally: d.Carry.Tally}}}
		a.SetEnd(stage.Cancelled(""))
		// The message is gone, so nothing can be repeated for a stage that fails. Such a stage logs its own error.
		w.Stages.PersistFinal(&a.Attempt)
		w.Stages.BeforeSettle([]*stage.Attempt{&a.Attempt}, q.Deadline())
		q.room.Forget(d.ID)
		a.reply()
		a.emitEvent(&drivers.Settlement{Verdict: drivers.Ack})
		a.report(nil, time.Now())
	}
}

// InFlight returns how many messages of a queue this host holds.
func (w *Worker) InFlight(queue string) int {
	if q := w.queues[queue]; q != nil {
		return q.leases.count()
	}
	return 0
}
