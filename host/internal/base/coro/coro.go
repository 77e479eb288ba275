// Package coro has coroutines for code that runs on behalf of a guest.
//
// The coroutines of package iter end the whole process if their caller is not locked to the same thread at each switch. A run is
// locked to a thread while it computes, so that its processor time can be measured, and has another thread after each wait.
package coro

import "iter"

// Pull is like the function of that name in package iter, but the sequence has an ordinary goroutine. That goroutine never runs at
// the same time as the caller of next or stop, who also gets its panic.
func Pull[V any](seq iter.Seq[V]) (next func() (V, bool), stop func()) {
	c := &coroutine[V]{seq: seq, resumed: make(chan struct{}), paused: make(chan struct{})}
	return c.next, c.stop
}

type coroutine[V any] struct {
	seq             iter.Seq[V]
	resumed, paused chan struct{}

	// The channels order each use of these fields.
	started, stopped, ended bool
	value                   V
	panicked                any
}

func (c *coroutine[V]) next() (V, bool) {
	var none V
	if c.stopped || c.ended {
		return none, false
	}
	c.resume()
	value := c.value
	c.value = none
	return value, !c.ended
}

func (c *coroutine[V]) stop() {
	paused := c.started && !c.ended && !c.stopped
	c.stopped = true
	if paused {
		c.resume()
	}
}

// resume lets the sequence run until it yields or ends.
func (c *coroutine[V]) resume() {
	if c.started {
		c.resumed <- struct{}{}
	} else {
		c.started = true
		go c.run()
	}
	<-c.paused
	if c.panicked != nil {
		panic(c.panicked)
	}
}

func (c *coroutine[V]) run() {
	defer func() {
		c.panicked = recover()
		c.ended = true
		close(c.paused)
	}()
	c.seq(c.yield)
}

func (c *coroutine[V]) yield(value V) bool {
	if c.stopped {
		return false
	}
	c.value = value
	c.paused <- struct{}{}
	<-c.resumed
	return !c.stopped
}
