package peers

import "github.com/guesthand/guesthand/drivers"

// ReasonErased says of a message that it has gone with its customer.
const ReasonErased = "erased"

// Erased reports whether a message belongs to an erased customer, and only waits for a host to drop it. No list shows such a message.
// Only a running host knows that.
func (l Lookup) Erased(queue string, d *drivers.Delivery) bool {
	if l.Worker == nil {
		return false
	}
	q := l.Worker.StageQueues()[queue]
	return q != nil && q.Erased(d)
}
