package engine

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	"github.com/tetratelabs/wazero/api"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/egress"
	"github.com/guesthand/guesthand/host/logkey"
)

// openRequest is a request that the guest began with http_start, and for whose response it has not waited yet.
// For WASI its id is a descriptor. When the response has arrived, poll_oneoff reports it as readable. fd_close
// cancels the request.
type openRequest struct {
	exchange
	id     uint32
	cancel context.CancelFunc
	done   bool // the exchange is over; only the run's goroutine uses done
}

// httpStart begins a request and returns its id.
func httpStart(c *Call, mod api.Module, stack []uint64) {
	r, ok := c.readRequest(mod, "http_start", stack)
	if !ok {
		return
	}
	if len(c.run.open) >= abi.MaxOpenRequests {
		err := fmt.Errorf("%w: a run can have %d requests at once; wait for one first", egress.ErrTooLarge, abi.MaxOpenRequests)
		result(stack, httpError(c.httpFailed(r, err)))
		return
	}
	if err := c.admit(r); err != nil {
		result(stack, httpError(err))
		return
	}
	result(stack, int32(c.startRequest(r)))
}

// startRequest makes a request in a goroutine, for which endRequest waits. It returns when the request no
// longer needs the guest's memory.
func (c *Call) startRequest(r egress.Request) (id uint32) {
	if c.run.answered == nil {
		c.run.answered = make(chan *openRequest, abi.MaxOpenRequests)
	}
	answered, copied := c.run.answered, make(chan struct{})
	r.Copied = sync.OnceFunc(func() { close(copied) })
	x := &openRequest{exchange: exchange{request: r}, id: c.nextRequest(), cancel: func() {}}
	if t := c.run.tape; t != nil && t.request(c, &x.exchange) {
		c.run.open = append(c.run.open, x)
		return x.id
	}
	ctx, cancel := context.WithCancel(c.context())
	x.cancel = cancel
	c.run.open = append(c.run.open, x)
	go func() {
		defer func() {
			if p := recover(); p != nil { // a bug in the host, which Run would catch in the run's goroutine
				c.run.m.engine.logger.Error("request panicked",
					logkey.Job, c.run.m.cfg.Job, "panic", p, "stack", string(debug.Stack()))
				x.response, x.err = nil, fmt.Errorf("%w: host error", egress.ErrUnavailable)
			}
			cancel()
			r.Copied() // a request that is refused has not called it
			answered <- x
		}()
		x.do(ctx, c)
	}()
	<-copied
	return x.id
}

// nextRequest returns the id for a new request.
func (c *Call) nextRequest() uint32 {
	c.run.lastRequest = max(c.run.lastRequest, fdStderr) + 1
	return c.run.lastRequest
}

// httpWait waits for the response to a request, and keeps it as http_send does.
func httpWait(c *Call, _ api.Module, stack []uint64) {
	if c.withoutHTTP(stack) {
		return
	}
	x := c.openRequest(uint32(stack[0]))
	if x == nil {
		result(stack, abi.ErrAbsent)
		return
	}
	c.dropResponse()
	c.endRequest(x)
	c.resume()
	if err := c.accept(&x.exchange); err != nil {
		result(stack, httpError(err))
		return
	}
	c.run.response = x.response
	result(stack, int32(x.response.Status))
}

// openRequest returns the open request with the given id, or nil.
func (c *Call) openRequest(id uint32) *openRequest {
	for _, x := range c.run.open {
		if x.id == id {
			return x
		}
	}
	return nil
}

// await waits until a request is over.
func (c *Call) await(x *openRequest) {
	for !x.done && !x.replayed {
		(<-c.run.answered).done = true
	}
	x.done = true
}

// endRequest waits until a request is over, and removes it from the open requests.
func (c *Call) endRequest(x *openRequest) {
	c.await(x)
	c.run.open = slices.DeleteFunc(c.run.open, func(o *openRequest) bool { return o == x })
}

// leave cancels a request whose response the guest does not want.
func (c *Call) leave(x *openRequest) {
	x.cancel()
	c.endRequest(x)
	c.run.instance.memory.dropBody(x.held)
	if t := c.run.tape; t != nil && t.durable != nil { // otherwise the next run would make the request again
		x.response, x.err = nil, errLeft
		t.answered(c, &x.exchange)
	}
}

var errLeft = errors.New("cancelled: the run ended before the response arrived")

// endRequests waits for the open requests at the end of a run, which has cancelled them.
func (c *Call) endRequests() {
	for len(c.run.open) > 0 {
		x := c.run.open[0]
		c.endRequest(x)
		if x.err != nil {
			c.httpFailed(x.request, errLeft)
		}
	}
}

// waitForAny is awaitAny, or what takes its place in a run that is recorded or replayed.
func (c *Call) waitForAny(subs []subscription, d time.Duration) (due bool) {
	if c.run.tape != nil {
		return c.run.tape.wait(c, subs, d)
	}
	return c.awaitAny(subs, d)
}

// awaitAny waits until poll_oneoff has an event to report. It returns true if that is the earliest clock,
// which is due in d. If d is negative, no clock was given.
func (c *Call) awaitAny(subs []subscription, d time.Duration) (due bool) {
	for len(c.run.answered) > 0 {
		(<-c.run.answered).done = true
	}
	if slices.ContainsFunc(subs, subscription.ready) {
		return false
	}
	if d == 0 {
		return true
	}
	var clock <-chan time.Time
	if d > 0 {
		timer := time.NewTimer(d)
		defer timer.Stop()
		clock = timer.C
	}
	for !due && !slices.ContainsFunc(subs, subscription.ready) {
		select {
		case x := <-c.run.answered:
			x.done = true
		case <-clock:
			due = true
		case <-c.context().Done(): // requests have made it already; c.Done would start another timer
		}
		c.resume()
	}
	return due
}
