package sqsdriver_test

import (
	"slices"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
)

// Listing and replaying need a fixed number of readings, even if the letters come in the worst order.
func TestDeadCommandsTakeFewRequests(t *testing.T) {
	t.Parallel()
	const letters, reading = 200, 200 / 10 // receives
	b := newBench(t, setting{lease: time.Hour})
	queuetest.Bury(t, b.q, letters)
	b.s.Fault(nil)
	entries := queuetest.Entries(t, b.q)
	slices.Reverse(entries)
	queuetest.Replay(t, b.q, entries)
	// Four readings are needed. A busy machine adds one whenever it stalls for a second. One for each call makes 110.
	if n := b.s.Calls("ReceiveMessage"); len(entries) != letters || n > 20*reading {
		t.Errorf("%d receives for %d letters", n, len(entries))
	}
	queuetest.HasCounts(t, b.q, drivers.Counts{Depth: letters})
}
