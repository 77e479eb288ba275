package drivers

import "context"

// Canceller is implemented by queues that can delete a waiting message by its id. It is the part of Finder that the
// host needs to cancel such a message at once.
type Canceller interface {
	// DropWaiting deletes the messages with this id that no worker has, and returns them without a lease. If there are
	// none, the error is ErrNotFound.
	DropWaiting(ctx context.Context, id string) ([]*Delivery, error)
}
