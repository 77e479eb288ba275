package peers

import (
	"time"

	"github.com/guesthand/guesthand/drivers"
)

// countdown tells by the order of a queue that a message without a time was sent after a cancellation. A host counts only its own
// deliveries, so it may notice that late, but not early.
type countdown struct {
	queue string
	since time.Time // when this host read the mark
	left  int       // of Terms.Among
}

// counts reports whether a delivery has taken its turn in the queue since the cancellation. A redelivery may jump the queue.
func (c *countdown) counts(d *drivers.Delivery) bool {
	return !d.Redelivered && d.Received.After(c.since)
}

// spares reports whether a delivery has come after all messages that were ready at the cancellation. c may be nil.
func (c *countdown) spares(d *drivers.Delivery) bool { return c != nil && c.left == 0 && c.counts(d) }

// Received counts a batch that a queue has received, before any of its messages runs.
func (l *Marks) Received(queue string, batch []*drivers.Delivery) {
	if l.all.Load() == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for m, c := range l.ahead {
		for i := 0; c.queue == queue && c.left > 0 && i < len(batch); i++ {
			if batch[i].ID == m.ID { // it may be the cancelled message, so the mark must stay in force
				delete(l.ahead, m)
				break
			}
			if c.counts(batch[i]) {
				c.left--
			}
		}
	}
}
