package queues

import "github.com/guesthand/guesthand/drivers"

// FetchBytes returns how many bytes one request for messages may bring: the driver's own limit, or less if the host wants that.
func FetchBytes(o drivers.QueueOptions, own int) int {
	if o.FetchBytes > 0 {
		return min(own, o.FetchBytes)
	}
	return own
}
