// Package headroom keeps the buckets with drivers.BucketOptions.LeaveRoom from filling a broker whose capacity is known.
package headroom

import (
	"fmt"
	"sync/atomic"

	"github.com/guesthand/guesthand/drivers"
)

// Writes leave one keptShare of the capacity free, but at most maxKept bytes.
const (
	keptShare = 16
	maxKept   = 64 << 20
)

// Guard admits the writes of one bucket. Its zero value is ready, and Write may be called concurrently.
type Guard struct {
	inFlight atomic.Int64 // bytes that a measurement may not include yet
}

// Write calls write if a value of that size leaves enough room. Otherwise the error is drivers.ErrQuota. measure returns the
// broker's free bytes and its capacity, which is 0 or less if the broker has no limit.
func (g *Guard) Write(size int, measure func() (free, capacity int64, err error), write func() error) error {
	needed := g.inFlight.Add(int64(size))
	defer g.inFlight.Add(-int64(size))
	free, capacity, err := measure()
	if err != nil {
		return fmt.Errorf("measure the broker's free room: %w", err)
	}
	kept := min(capacity/keptShare, maxKept)
	if capacity > 0 && free-needed < kept {
		return fmt.Errorf("%w: the broker has %.1f MiB free, and %.1f MiB must stay free for messages",
			drivers.ErrQuota, float64(max(0, free))/(1<<20), float64(kept)/(1<<20))
	}
	return write()
}
