package worker

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/admit"
	"github.com/guesthand/guesthand/host/internal/diagnose/health"
)

const (
	// longestAway bounds how long a meter waits for a message to come back after its lease.
	longestAway = 5 * time.Minute
	// leaseOverlap is how long before the end of a lease the host may begin to judge by counts. A verdict takes longer.
	leaseOverlap = 30 * time.Second
)

// meters watch each step that a message of a queue needs from the host or its broker.
type meters struct {
	// asks is true from a call of Receive until it brings messages or the queue may not receive.
	asks                 atomic.Bool
	receive, renew, send health.Meter
	jobs                 sync.Map // of *health.Meter, for jobs that were blocked once
	opened               time.Time
}

// settleMeters has a meter for each verdict, because a broker may take acknowledgements and refuse dead letters.
type settleMeters struct {
	calls    health.Meter
	verdicts [drivers.Reject + 1]health.Meter
}

var cannotSettle = [...]string{
	drivers.Ack: "cannot acknowledge messages", drivers.Requeue: "cannot put messages back",
	drivers.Dead: "cannot store dead letters", drivers.Reject: "cannot reject messages",
}

// note notes the broker's answer to a settlement. A refusal is about one message, so it counts as nothing.
func (m *settleMeters) note(v drivers.Verdict, began time.Time, err error) {
	if err == nil || !drivers.Refused(err) {
		m.verdicts[v].Note(began, err)
	}
}

func (q *queue) openMeters(lease time.Duration) {
	q.meters.opened, q.meters.send.Rare = time.Now(), true
	for v := range q.settle.meters.verdicts {
		q.settle.meters.verdicts[v].Away = min(lease, longestAway)
	}
}

// noteProgress notes whether the host let the attempt come to an end of its own. An interruption costs no attempt and is no
// failure of the handler, so nothing else would show a message that is interrupted for ever.
func (a *attempt) noteProgress() {
	if a.end.Cause == abi.Interrupted {
		a.blocked(a.end.Text)
	} else if m, ok := a.q.meters.jobs.Load(a.job); ok {
		m.(*health.Meter).Succeeded()
	}
}

// blocked notes that the host blocks a message.
func (a *attempt) blocked(why string) {
	if a.plugin == nil || a.q.drainEnd.Load() != nil {
		return
	}
	if why == "" {
		why = "the host interrupts their runs"
	}
	m, _ := a.q.meters.jobs.LoadOrStore(a.job, &health.Meter{Away: time.Minute})
	m.(*health.Meter).Failed(time.Now(), why)
}

// Stops lists the steps of a queue that keep failing. Call it every few seconds, so that it notices calls that hang.
func (w *Worker) Stops(queue string) (all []health.Stop) {
	q := w.queues[queue]
	m := &q.meters
	if m.asks.Load() {
		all = m.receive.AppendStop(all, "cannot receive messages")
	}
	all = q.room.Lists.AppendStop(all, "cannot list the messages that were set aside")
	all = q.room.Fetches.AppendStop(all, "cannot receive the messages that were set aside")
	all = m.renew.AppendStop(all, "cannot renew leases")
	all = m.send.AppendStop(all, "cannot send messages")
	all = q.settle.meters.calls.AppendStop(all, "cannot settle messages")
	for v := drivers.Ack; v <= drivers.Reject; v++ {
		all = q.settle.meters.verdicts[v].AppendStop(all, cannotSettle[v])
	}
	for job, meter := range m.jobs.Range {
		for _, s := range meter.(*health.Meter).AppendStop(nil, "cannot finish its messages") {
			s.Job = job.(string)
			all = append(all, s)
		}
	}
	return all
}

// Demand says whether a queue waits for messages. Its Held is about this host alone.
func (w *Worker) Demand(queue string) health.Demand {
	q, now := w.queues[queue], time.Now()
	q.leases.mu.Lock()
	d := health.Demand{Received: q.leases.head.number, Held: q.leases.n > 0}
	q.leases.mu.Unlock()
	// A Receive that began before a pause stays open.
	d.Asks = q.meters.asks.Load() && w.Pauses.left(queue, q.config().Handler, now) <= 0
	// A broker inside the host counts what the last process held as ready, until those leases have ended.
	d.Miscounted = q.starts != nil && now.Sub(q.meters.opened) < q.leases.lease()-leaseOverlap || q.room.KeepsBack()
	return d
}

// Sends returns the meter of what this host sends to a queue, or nil if there is no such queue.
func (w *Worker) Sends(queue string) *health.Meter {
	if q := w.queues[queue]; q != nil {
		return &q.meters.send
	}
	return nil
}

// Metered returns a queue whose Send counts for the meter of Sends, and gives messages the priorities of their jobs.
// It has no optional methods.
func (w *Worker) Metered(queue string) drivers.Queue {
	return metered{w.queues[queue].driver, w.queues[queue]}
}

type metered struct {
	drivers.Queue
	to *queue
}

// Send implements drivers.Queue.
func (m metered) Send(ctx context.Context, ms []drivers.Message) []drivers.Sent {
	meter := &m.to.meters.send
	began := meter.Begin()
	sent := m.Queue.Send(ctx, admit.WithPriorities(m.to.worker.Config(), m.to.name, ms))
	meter.Sent(began, sent)
	return sent
}
