package capability

import (
	"context"
	"sync"
)

// Afterwork owns the goroutines that outlast their run. Each of them must end soon by itself.
type Afterwork struct {
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// NewAfterwork returns an Afterwork without goroutines.
func NewAfterwork() *Afterwork {
	a := new(Afterwork)
	a.ctx, a.cancel = context.WithCancel(context.Background())
	return a
}

// Go runs work in a goroutine. work must return when its context ends.
func (a *Afterwork) Go(work func(context.Context)) { a.running.Go(func() { work(a.ctx) }) }

// Close follows the last run. It waits for all goroutines, and cuts their work short when ctx ends.
func (a *Afterwork) Close(ctx context.Context) {
	defer a.cancel()
	defer context.AfterFunc(ctx, a.cancel)()
	a.running.Wait()
}
