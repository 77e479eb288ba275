package stage

import (
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
)

// Past knows the customers that have left. Its functions may be nil.
type Past struct {
	// Erased and LastErasure are for the methods of Queue.
	Erased      func(*Queue, *drivers.Delivery) bool
	LastErasure func() time.Time
	ownership.Finder
	// RenewKey changes the idempotency key of a new message for a queue, so that no message of before an erasure suppresses it.
	RenewKey func(queue string, m *drivers.Message)
}

// Erased reports whether a message was sent before its customer was erased. Nothing may be kept of it.
func (q *Queue) Erased(d *drivers.Delivery) bool {
	return q.Host.Past.Erased != nil && q.Host.Past.Erased(q, d)
}

// LastErasure returns the time of the latest erasure of any customer, or the zero time.
func (q *Queue) LastErasure() time.Time {
	if q.Host.Past.LastErasure == nil {
		return time.Time{}
	}
	return q.Host.Past.LastErasure()
}
