package worker

import (
	"slices"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/config"
)

// Target selects messages of a queue. An id alone may select several, because producers can repeat ids.
type Target struct {
	ID string
	// Jobs, unless it is empty, selects the messages that name one of these jobs, or that one of these handlers runs.
	Jobs []string
	// Ticket, unless it is "", selects the message with this Guesthand-Ticket.
	Ticket string
}

// Narrow reports whether the target asks for more than an id.
func (t Target) Narrow() bool { return len(t.Jobs) > 0 || t.Ticket != "" }

// Selects reports whether a message of the queue q is meant.
func (t Target) Selects(q *config.Queue, d *drivers.Delivery) bool {
	if d.ID != t.ID || !t.HasJob(q, d.Job) {
		return false
	}
	ticket, _ := d.Headers.Get(abi.HeaderTicket)
	return t.Ticket == "" || t.Ticket == ticket
}

// HasJob reports whether messages that name this job may be meant.
func (t Target) HasJob(q *config.Queue, job string) bool {
	return len(t.Jobs) == 0 || slices.Contains(t.Jobs, job) || slices.Contains(t.Jobs, q.Route(job))
}

// HasHandler reports whether messages that this handler runs may be meant.
func (t Target) HasHandler(q *config.Queue, handler string) bool {
	return len(t.Jobs) == 0 || slices.ContainsFunc(t.Jobs, func(job string) bool { return job == handler || q.Route(job) == handler })
}

// Mark is a cancellation that waits for its message.
type Mark struct {
	Target
	At time.Time // when the cancellation was asked for
}

// claimer is implemented by Marks that can give a mark to one delivery, as those of a host do.
type claimer interface {
	// Claim gives a mark to a delivery unless another one has it, and reports whether the delivery has it then.
	Claim(queue string, m Mark, d *drivers.Delivery) bool
	// IsStrict reports whether a mark is only for a message that is known to be earlier.
	IsStrict(queue string, m Mark) bool
}

// cancels reports whether a mark is meant for a message. It is not for one that was sent or replayed after it. If the
// message's time does not tell, only the first delivery can be meant: a message that waited comes before a later one.
func (q *queue) cancels(m Mark, d *drivers.Delivery) bool {
	if !m.Selects(q.config(), d) {
		return false
	}
	sameSend := m.Ticket != "" && d.Carry.Prior == 0 // then no clock is needed
	earlier := !d.EnqueuedAt.After(m.At)
	sameSecond := d.EnqueuedAt.Equal(m.At.Truncate(time.Second)) // AMQP's timestamp has only seconds
	// Received helps if the broker's clock is ahead.
	sure := sameSend || (earlier && !sameSecond) || !d.Received.After(m.At)
	marks, ok := q.marks.(claimer)
	if !ok {
		return sure || earlier || d.Provisional
	}
	// A provisional time says only that the message was not sent later than that.
	if !sure && !earlier && (!d.Provisional || marks.IsStrict(q.name, m)) {
		return false
	}
	first := marks.Claim(q.name, m, d)
	return sure || first
}

// TargetMarks is implemented by Marks that tell messages with the same id apart.
type TargetMarks interface {
	// Of returns the marks with an id. The caller must not change them.
	Of(queue, id string) []Mark
	// Used notes that the message of a mark has ended here, so that the mark can go.
	Used(queue string, m Mark)
}

// marked reports whether a message was cancelled and must end.
func (q *queue) marked(d *drivers.Delivery) bool {
	if !q.marks.Has(q.name, d.ID) {
		return false
	}
	marks, ok := q.marks.(TargetMarks)
	return !ok || slices.ContainsFunc(marks.Of(q.name, d.ID), func(m Mark) bool { return q.cancels(m, d) })
}

// unmark lets the marks of a message go that has ended.
func (q *queue) unmark(d *drivers.Delivery) {
	marks, ok := q.marks.(TargetMarks)
	if !ok {
		q.marks.Done(q.name, d.ID)
		return
	}
	for _, m := range marks.Of(q.name, d.ID) {
		if q.cancels(m, d) {
			marks.Used(q.name, m)
		}
	}
}

// IsMarked is WasCancelled for a listed message. A list has no tickets, so only the message's job and time count.
func (w *Worker) IsMarked(listed Waiting) bool {
	q := w.queues[listed.Queue]
	if q == nil {
		return false
	}
	marks, ok := q.marks.(TargetMarks)
	if !ok {
		return q.marks.Has(q.name, listed.ID)
	}
	return slices.ContainsFunc(marks.Of(q.name, listed.ID), func(m Mark) bool {
		return m.HasHandler(q.config(), listed.Job) && !listed.Since.After(m.At)
	})
}
