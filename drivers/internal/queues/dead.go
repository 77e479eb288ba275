package queues

import (
	"math"

	"github.com/guesthand/guesthand/drivers"
)

// deadPageBytes bounds a page of dead letters on a large host too, where a larger page would not be read faster.
const deadPageBytes = 4 << 20

// DeadPageBytes returns the bytes at which a page of dead letters ends. The letter that reaches them still belongs to the page.
func DeadPageBytes(o drivers.QueueOptions) int {
	if o.FetchBytes <= 0 {
		return math.MaxInt
	}
	return min(o.FetchBytes, deadPageBytes)
}
