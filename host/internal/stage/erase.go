package stage

import (
	"cmp"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/followup/tree"
)

// Past knows the customers that have left. Its functions may be nil.
type Past struct {
	// Erased is for Queue.Erased.
	Erased func(*Queue, *drivers.Delivery) bool
	// Owner reports whether a job has got its customer after a time, and returns the customer that it has had before.
	Owner func(job string, at time.Time) (customer string, other bool)
}

// Erased reports whether a message was sent before its customer was erased. Nothing may be kept of it.
func (q *Queue) Erased(d *drivers.Delivery) bool {
	return q.Host.Past.Erased != nil && q.Host.Past.Erased(q, d)
}

// earlierCustomer returns the customer of a message that was sent before another customer has taken the name of its job.
func (q *Queue) earlierCustomer(job string, d *drivers.Delivery) (customer string, earlier bool) {
	if q.Host.Past.Owner == nil {
		return "", false
	}
	if customer, earlier = q.Host.Past.Owner(job, tree.FirstSent(d)); !earlier {
		return "", false
	}
	return cmp.Or(q.customerNamedIn(d), customer), true // the name may have had several owners
}
