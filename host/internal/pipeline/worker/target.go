package worker

import (
	"slices"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/store/tree"
)

// Target selects messages of a queue. An id alone may select several, because producers can repeat ids.
type Target struct {
	ID string
	// Jobs, unless it is empty, selects the messages that name one of these jobs, or that one of these handlers runs.
	Jobs []string
	// Ticket, unless it is "", selects the message with this Guesthand-Ticket.
	Ticket string
	// Entry, unless it is "", selects the message at this place of the broker. A list of the queue's messages has the entries.
	Entry string
}

// Narrow reports whether the target selects by job, ticket or entry too, and not only by id.
func (t Target) Narrow() bool { return len(t.Jobs) > 0 || t.Ticket != "" || t.Entry != "" }

// Selects reports whether the target selects a message of the queue q.
func (t Target) Selects(q *config.Queue, d *drivers.Delivery) bool {
	if !HasID(d, t.ID) || !t.HasJob(q, d.Job) {
		return false
	}
	ticket, _ := d.Headers.Get(abi.HeaderTicket)
	return t.Ticket == "" || t.Ticket == ticket
}

// HasID reports whether a message has an id, which may be Celery's.
func HasID(d *drivers.Delivery, id string) bool {
	return d.ID == id || (id != "" && tree.Alias(d) == id)
}

// HasJob reports whether the target can select messages that name this job.
func (t Target) HasJob(q *config.Queue, job string) bool {
	return len(t.Jobs) == 0 || slices.Contains(t.Jobs, job) || slices.Contains(t.Jobs, q.Route(job))
}

// HasHandler reports whether the target can select messages that this handler runs.
func (t Target) HasHandler(q *config.Queue, handler string) bool {
	return len(t.Jobs) == 0 || slices.ContainsFunc(t.Jobs, func(job string) bool { return job == handler || q.Route(job) == handler })
}

// Marks has the cancellations of messages that a broker could not remove. Such a message ends at its next delivery.
type Marks interface {
	// Has reports whether there is a mark for a message with this id.
	Has(queue, id string) bool
	// Done notes that the message has ended on this host, so that its mark can be deleted.
	Done(queue, id string)
}

// Mark is a cancellation that waits for the next delivery of its message.
type Mark struct {
	Target
	At time.Time // when the cancellation was asked for
}

// claimer is implemented by Marks that can assign a mark to exactly one delivery. A host's own Marks can.
type claimer interface {
	// Claim assigns a mark to a delivery, unless another delivery has the mark. It reports whether d has the mark afterwards.
	Claim(queue string, m Mark, d *drivers.Delivery) bool
	// IsStrict reports whether a mark applies only to messages that were certainly sent before the cancellation.
	IsStrict(queue string, m Mark) bool
	// Received is called for each batch in the order of the queue, before any of its messages runs.
	Received(queue string, batch []*drivers.Delivery)
}

// cancels reports whether a mark is meant for a message. A mark is not meant for a message that was sent or replayed after
// the cancellation. If the times do not tell, the mark goes to the first delivery with its id, because a message that was already
// waiting is delivered before a later message.
func (q *queue) cancels(m Mark, d *drivers.Delivery) bool {
	if !m.Selects(q.Config(), d) {
		return false
	}
	sameSend := m.Ticket != "" && d.Carry.Prior == 0 // the ticket identifies the send, and the message was not replayed
	// If only one of the two times lies in the future, a clock was set back, and they do not tell.
	now := time.Now()
	fastMark := clock.InFuture(m.At, now)
	unknown := fastMark != clock.InFuture(d.EnqueuedAt, now)
	earlier := !unknown && !d.EnqueuedAt.After(m.At)
	sameSecond := d.EnqueuedAt.Equal(m.At.Truncate(time.Second)) // AMQP's timestamp has only seconds
	// The time of receipt is from this host's clock, so it also helps if the broker's clock is ahead.
	sure := sameSend || (earlier && !sameSecond) || (!fastMark && !clock.Rebased(d.Received).After(m.At))
	marks, ok := q.marks.(claimer)
	if !ok {
		return sure || earlier || unknown || d.Provisional
	}
	// A provisional time says only that the message was not sent later than that.
	if !sure && !earlier && (!(unknown || d.Provisional) || marks.IsStrict(q.Name, m)) {
		return false
	}
	first := marks.Claim(q.Name, m, d)
	return sure || first
}

// TargetMarks is implemented by Marks that tell messages with the same id apart.
type TargetMarks interface {
	// Of returns the marks with an id. The caller must not change them.
	Of(queue, id string) []Mark
	// Used notes that the message of a mark has ended on this host, so that the mark can be deleted.
	Used(queue string, m Mark)
}

// marked reports whether a message was cancelled and must end.
func (q *queue) marked(d *drivers.Delivery) bool {
	marks, ok := q.marks.(TargetMarks)
	if !ok {
		return q.marks.Has(q.Name, d.ID)
	}
	return slices.ContainsFunc(q.marksFor(marks, d), func(m Mark) bool { return q.cancels(m, d) })
}

// marksFor returns the marks with an id of a message.
func (q *queue) marksFor(marks TargetMarks, d *drivers.Delivery) []Mark {
	if alias := tree.Alias(d); alias != "" {
		return slices.Concat(marks.Of(q.Name, d.ID), marks.Of(q.Name, alias))
	}
	return marks.Of(q.Name, d.ID)
}

// unmark deletes the marks of a message that has ended.
func (q *queue) unmark(d *drivers.Delivery) {
	marks, ok := q.marks.(TargetMarks)
	if !ok {
		q.marks.Done(q.Name, d.ID)
		return
	}
	for _, m := range q.marksFor(marks, d) {
		if q.cancels(m, d) {
			marks.Used(q.Name, m)
		}
	}
}

// IsMarked reports whether a listed message was cancelled, and ends at its next delivery.
func (w *Worker) IsMarked(listed Waiting) bool {
	q := w.queues[listed.Queue]
	if q == nil {
		return false
	}
	marks, ok := q.marks.(TargetMarks)
	if !ok {
		return q.marks.Has(q.Name, listed.ID)
	}
	return slices.ContainsFunc(marks.Of(q.Name, listed.ID), func(m Mark) bool { return m.Covers(q.Config(), listed) })
}

// Covers reports whether the mark is meant for a listed message with its id in the queue q. Such a message may lack its ticket.
func (m Mark) Covers(q *config.Queue, listed Waiting) bool {
	otherSend := m.Ticket != "" && listed.Ticket != "" && m.Ticket != listed.Ticket
	return !otherSend && m.HasHandler(q, listed.Job) && !listed.Since.After(m.At)
}
