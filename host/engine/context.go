package engine

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// callKey is the key of the Call in a context that is derived from it.
type callKey struct{}

// callOf returns the Call of a running guest.
func callOf(ctx context.Context) *Call {
	if c, ok := ctx.(*Call); ok {
		return c
	}
	c, _ := ctx.Value(callKey{}).(*Call)
	return c
}

// guestContext is the context that the guest's functions are called with. Usually it is the Call itself. If the
// runtime watches the context, it needs one of its own: wazero may start the watching goroutine after the run
// ended, when the Call already belongs to another message.
func (c *Call) guestContext() context.Context {
	if c.run.m.code.Machine.ClosesOnDone {
		return context.WithValue(c.context(), callKey{}, c)
	}
	return c
}

// Deadline implements context.Context.
func (c *Call) Deadline() (time.Time, bool) { return c.run.deadline, !c.run.deadline.IsZero() }

// Done implements context.Context. The channel is closed by Stop and at the deadline.
func (c *Call) Done() <-chan struct{} {
	done := c.alarm.channel(c.run.deadline)
	if c.stopCause() != "" { // Stop may have rung before there was a channel
		c.alarm.ring()
	}
	return done
}

// context returns a context that ends with Stop, at the deadline and with the run. Unlike the Call, which is
// used again for other messages, it may outlive the run. It comes from the standard library, so that contexts
// derived from it need no goroutine.
func (c *Call) context() context.Context {
	if w := c.run.worker; w != nil {
		return w.ctx
	}
	ctx := c.alarm.context(c.run.deadline)
	if c.stopCause() != "" {
		c.alarm.ring()
	}
	return ctx
}

// Err implements context.Context. It is not nil after Done was closed.
func (c *Call) Err() error {
	if c.stopCause() != "" {
		return context.Canceled
	}
	if c.alarm.hasRung() {
		return context.DeadlineExceeded
	}
	return nil
}

// Value implements context.Context.
func (c *Call) Value(key any) any {
	if _, ok := key.(callKey); ok {
		return c
	}
	return nil
}

// alarm wakes what waits within a run. Most runs never wait, so it makes its channel and its context on demand.
type alarm struct {
	used atomic.Bool // otherwise the fields below are zero

	mu     sync.Mutex
	done   chan struct{}
	timer  *time.Timer // closes done at the deadline
	closed bool        // done is closed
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
	a.done, a.closed = nil, false
	a.ctx, a.cancel = nil, nil
}
