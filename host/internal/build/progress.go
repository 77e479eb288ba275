package build

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// progressEvery is the time between two lines. A quicker build prints none.
const progressEvery = 3 * time.Second

type progressKey struct{}

// WithProgress tells show from time to time what a build is doing, until end is called.
func WithProgress(ctx context.Context, show func(elapsed time.Duration, step string), first string) (_ context.Context, end func()) {
	var step atomic.Pointer[string]
	step.Store(&first)
	var printing sync.WaitGroup
	ended, began := make(chan struct{}), time.Now()
	printing.Go(func() {
		for {
			select {
			case <-time.After(progressEvery):
				show(time.Since(began).Round(time.Second), *step.Load())
			case <-ended:
				return
			}
		}
	})
	return context.WithValue(ctx, progressKey{}, &step), func() { close(ended); printing.Wait() }
}

// Doing names the current step of a build. Any goroutine may call it.
func Doing(ctx context.Context, text string) {
	if step, ok := ctx.Value(progressKey{}).(*atomic.Pointer[string]); ok {
		step.Store(&text)
	}
}
