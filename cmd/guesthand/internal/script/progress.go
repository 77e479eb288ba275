package script

import (
	"context"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/cmd/guesthand/internal/cli"
)

// progressEvery is the time between two lines. A quicker build prints none.
const progressEvery = 3 * time.Second

type progressKey struct{}

// WithProgress prints what a build is doing from time to time, until end is called.
func WithProgress(ctx context.Context, w io.Writer, first string) (_ context.Context, end func()) {
	var step atomic.Pointer[string]
	step.Store(&first)
	var printing sync.WaitGroup
	ended, began := make(chan struct{}), time.Now()
	printing.Go(func() {
		for {
			select {
			case <-time.After(progressEvery):
				fmt.Fprintf(w, "%s: %s\n", time.Since(began).Round(time.Second), cli.Printable(*step.Load()))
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
