package worker

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/pipeline/admit"
	"github.com/guesthand/guesthand/host/internal/store/health"
)

const (
	// A message whose settlement has failed returns when its lease has ended. longestAway bounds how long a meter waits for
	// that return, before it forgets the failure.
	longestAway = 5 * time.Minute
	// After a restart, an embedded broker's counts are wrong until the old leases have ended. The health check may use the counts
	// leaseOverlap earlier, because it watches them for longer than that before it reports a fault.
	leaseOverlap = 30 * time.Second
)

// meters record which steps of a queue succeed and which keep failing, such as receiving and renewing. The health check reads them.
type meters struct {
	// receiving is true from a call of Receive until messages arrive, or until the queue may no longer receive.
	receiving            atomic.Bool
	receive, renew, send health.Meter
	jobs                 sync.Map // has a *health.Meter for each job that noteBlocked was called for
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

// note records the broker's answer to a settlement. A permanent refusal concerns only one message, so it counts neither as a
// success nor as a failure of the broker.
func (m *settleMeters) note(v drivers.Verdict, began time.Time, err error) {
	if err == nil || !drivers.Refused(err) {
		m.verdicts[v].Note(began, err)
	}
}

func (q *queue) openMeters() {
	q.meters.opened = time.Now()
	q.meters.send.Rare = true
	for v := range q.settler.meters.verdicts {
		q.settler.meters.verdicts[v].Away = min(q.Info.Lease, longestAway)
	}
}

// noteProgress notes for the job's meter whether the host has interrupted the attempt. An interruption is no failure of the
// handler and is not counted against the retry limit, so nothing else would reveal a message that is interrupted every time.
func (a *attempt) noteProgress() {
	if a.End().Cause == abi.Interrupted {
		a.noteBlocked(a.End().Text)
	} else if m, ok := a.q.meters.jobs.Load(a.Job); ok {
		m.(*health.Meter).Succeeded()
	}
}

// noteBlocked notes for the job's meter that the host keeps a message from finishing. A stopping host is expected to do that.
func (a *attempt) noteBlocked(why string) {
	if a.Plugin == nil || a.q.drainEnd.Load() != nil {
		return
	}
	m, _ := a.q.meters.jobs.LoadOrStore(a.Job, &health.Meter{Away: time.Minute})
	m.(*health.Meter).Failed(time.Now(), cmp.Or(why, "the host interrupts their runs"))
}

// Stops lists the steps of a queue that keep failing. Call it every few seconds, so that the meters notice calls that hang.
func (w *Worker) Stops(queue string) (all []health.Stop) {
	q := w.queues[queue]
	m := &q.meters
	if m.receiving.Load() {
		all = m.receive.AppendStop(all, "cannot receive messages")
	}
	all = q.room.Lists.AppendStop(all, "cannot list the messages that were set aside")
	all = q.room.Fetches.AppendStop(all, "cannot receive the messages that were set aside")
	all = m.renew.AppendStop(all, "cannot renew leases")
	all = m.send.AppendStop(all, "cannot send messages")
	all = q.settler.meters.calls.AppendStop(all, "cannot settle messages")
	for v := drivers.Ack; v <= drivers.Reject; v++ {
		all = q.settler.meters.verdicts[v].AppendStop(all, cannotSettle[v])
	}
	for job, meter := range m.jobs.Range {
		for _, s := range meter.(*health.Meter).AppendStop(nil, "cannot finish its messages") {
			s.Job = job.(string)
			all = append(all, s)
		}
	}
	return all
}

// Demand tells the health check whether a queue is waiting for messages. The field Held covers only this host.
func (w *Worker) Demand(queue string) health.Demand {
	q := w.queues[queue]
	now := time.Now()
	q.leases.mu.Lock()
	d := health.Demand{Received: q.leases.head.number, Held: q.leases.n > 0}
	q.leases.mu.Unlock()
	// A call of Receive that began before a pause stays open, but a paused queue wants no messages.
	d.Asks = q.meters.receiving.Load() && w.Pauses.left(queue, q.Config().Handler, now) <= 0
	// A broker inside the host counts the messages that the previous process held as ready, until their leases have ended.
	d.Miscounted = (q.starts != nil && now.Sub(q.meters.opened) < q.leases.length()-leaseOverlap) || q.room.KeepsBack()
	return d
}

// Sends returns the meter for the messages that this host sends to a queue, or nil if there is no such queue.
func (w *Worker) Sends(queue string) *health.Meter {
	if q := w.queues[queue]; q != nil {
		return &q.meters.send
	}
	return nil
}

// Metered returns a wrapper around a queue's driver. Its Send gives messages the priorities of their jobs, and updates the meter
// that Sends returns. The wrapper implements none of the drivers' optional interfaces.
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
	sent := m.Queue.Send(ctx, admit.WithPriorities(m.to.worker.Config(), m.to.Name, ms))
	meter.Sent(began, sent)
	return sent
}
