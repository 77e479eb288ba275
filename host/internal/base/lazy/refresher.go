package lazy

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/clock"
)

// Refresher repeats a slow reading on demand.
type Refresher struct {
	wake chan chan struct{}        // the channel is closed after the reading
	last atomic.Pointer[time.Time] // when a reading was last wanted
}

// If no reading was wanted for OutdatedAfter, Want waits up to firstWait for a new one.
const (
	OutdatedAfter = 15 * time.Second
	firstWait     = 2 * time.Second
)

// NewRefresher returns a Refresher that reads nothing until Run is called.
func NewRefresher() *Refresher { return &Refresher{wake: make(chan chan struct{}, 1)} }

// Run calls read when it is wanted, with a rest after each call, until ctx ends.
func (r *Refresher) Run(ctx context.Context, rest time.Duration, read func(context.Context)) {
	for {
		select {
		case done := <-r.wake:
			read(ctx)
			close(done)
		case <-ctx.Done():
			return
		}
		if !clock.Sleep(ctx, rest) {
			return
		}
	}
}

// Want asks for a new reading. It waits for it only if the last one is outdated.
func (r *Refresher) Want() {
	last, done := r.last.Swap(new(time.Now())), make(chan struct{})
	select {
	case r.wake <- done:
	default:
		return
	}
	if last == nil || time.Since(*last) > OutdatedAfter {
		select {
		case <-done:
		case <-time.After(firstWait):
		}
	}
}
