package stop

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// alarm wakes the goroutines that wait within a run. Most runs never wait, so the alarm makes its channel and its context on demand.
type alarm struct {
	used atomic.Bool // false while all fields below are zero, so that most runs need not take the lock

	mu     sync.Mutex
	done   chan struct{}
	timer  *time.Timer // closes done at the deadline
	closed bool        // the channel done has been closed
	ctx    context.Context
	cancel context.CancelFunc
}

// channel returns a channel that is closed by ring, and at the deadline unless that is zero.
func (a *alarm) channel(deadline time.Time) <-chan struct{} {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.done == nil {
		a.used.Store(true)
		done := make(chan struct{})
		a.done = done
		if !deadline.IsZero() {
			a.timer = time.AfterFunc(time.Until(deadline), func() { a.deadlineOver(done) })
		}
	}
	return a.done
}

// context returns a context that ends with ring, with release and at the deadline.
func (a *alarm) context(deadline time.Time) context.Context {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.ctx == nil {
		a.used.Store(true)
		a.ctx, a.cancel = context.WithDeadline(context.Background(), deadline)
	}
	return a.ctx
}

func (a *alarm) ring() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.closeDone()
	if a.cancel != nil {
		a.cancel()
	}
}

func (a *alarm) hasRung() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.closed
}

// deadlineOver closes the channel that the timer was started for, unless another run has replaced it.
func (a *alarm) deadlineOver(done chan struct{}) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.done == done {
		a.closeDone()
	}
}

// closeDone must be called with mu held.
func (a *alarm) closeDone() {
	if a.done != nil && !a.closed {
		close(a.done)
		a.closed = true
	}
}

// release stops the timer and ends the context.
func (a *alarm) release() {
	if !a.used.Load() {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.timer != nil {
		a.timer.Stop()
		a.timer = nil
	}
	if a.cancel != nil {
		a.cancel()
	}
}

// reset prepares the alarm for another deadline.
func (a *alarm) reset() {
	if !a.used.Load() {
		return
	}
	a.release()
	a.mu.Lock()
	defer a.mu.Unlock()
	a.used.Store(false)
	a.done = nil
	a.closed = false
	a.ctx = nil
	a.cancel = nil
}
