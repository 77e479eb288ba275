package tree

import (
	"strconv"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
)

// RootHeader has the mark of a whole tree, which is that of its first message. Older hosts do not pass it on.
const RootHeader = "Guesthand-Root"

// markedPayload is how many bytes of its payload go into the mark of a message without a ticket.
const markedPayload = 256

// Root returns the mark of a message's tree. It is the same for each delivery of the message, also after a replay.
func Root(queue string, d *drivers.Delivery) string {
	if root := inheritedRoot(d.Headers); root != "" {
		return root
	}
	if ticket, _ := d.Headers.Get(abi.HeaderTicket); ticket != "" {
		return RootOfTicket(queue, d.Job, d.ID, ticket)
	}
	sent := ""
	if !isTask(d) {
		sent = strconv.FormatInt(FirstSent(d).UnixMilli(), 10)
	}
	return Name(queue, d.Job, d.ID, sent, string(d.Payload[:min(len(d.Payload), markedPayload)]))
}

// RootOfLetter is Root for a dead letter.
func RootOfLetter(queue string, l drivers.DeadLetter) string {
	return Root(queue, &drivers.Delivery{ID: l.ID, Job: l.Job, Headers: l.Headers, Payload: l.Payload, EnqueuedAt: l.Enqueued})
}

// RootOfTicket is Root for a message that a producer has sent with a ticket.
func RootOfTicket(queue, job, id, ticket string) string { return Name(queue, job, id, ticket) }

// HasRoot reports whether a message that no host has received has its mark already. Without a time of its own, it gets the time
// of its first delivery.
func HasRoot(d *drivers.Delivery) bool { return !d.Provisional || Named(d) || isTask(d) }

// Named reports whether a message has the mark of its tree or a ticket, through which others may ask for its tree.
func Named(d *drivers.Delivery) bool {
	_, hasTicket := d.Headers.Get(abi.HeaderTicket)
	return hasTicket || inheritedRoot(d.Headers) != ""
}

// IsMark reports whether a text has the form of a mark.
func IsMark(text string) bool { return validName(text) }

// inheritedRoot returns RootHeader or "". Producers may use that name, so it counts only beside a header that only hosts set.
func inheritedRoot(h drivers.Header) string {
	if len(h[abi.HeaderParent])+len(h[abi.HeaderCohortMember])+len(h[abi.HeaderCohortEnd]) == 0 {
		return ""
	}
	if root, _ := h.Get(RootHeader); validName(root) {
		return root
	}
	return ""
}

// isTask reports whether a message has its id from Celery, which never uses one twice, and gives a message no time.
func isTask(d *drivers.Delivery) bool { return taskID(d.Headers) == d.ID }

// Alias returns Celery's id of a task that another task has sent, or "". The id of such a message is derived from its parent's.
func Alias(d *drivers.Delivery) string {
	if len(d.Headers[abi.HeaderParent]) == 0 {
		return ""
	}
	if id := taskID(d.Headers); id != d.ID {
		return drivers.Shorten(id)
	}
	return ""
}

func taskID(h drivers.Header) string {
	if len(h["task"]) == 0 || len(h["id"]) == 0 {
		return ""
	}
	return h["id"][0]
}

// FirstSent returns when a message was sent, before any replay.
func FirstSent(d *drivers.Delivery) time.Time {
	if len(d.Headers[abi.HeaderReplays]) > 0 {
		text, _ := d.Headers.Get(abi.HeaderFirstEnqueued)
		if first, err := time.Parse(time.RFC3339Nano, text); err == nil && !first.IsZero() {
			return first
		}
	}
	return d.EnqueuedAt
}
