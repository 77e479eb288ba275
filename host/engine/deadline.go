package engine

import (
	"fmt"
	"runtime"
	"time"

	"github.com/tetratelabs/wazero/sys"

	"github.com/guesthand/guesthand/abi"
)

// errEnded unwinds a guest after the host decided to end the run. wazero passes an ExitError through unchanged,
// and a guest cannot create this particular value.
var errEnded = sys.NewExitError(sys.ExitCodeContextCanceled)

// abort ends the run from within a host function. If it is called again, the first cause stands.
func (c *Call) abort(cause abi.Cause, text string) { c.end(abi.End{Cause: cause, Text: text}) }

func (c *Call) end(end abi.End) {
	if !c.run.ended {
		c.run.ended, c.run.end = true, end
	}
	panic(errEnded)
}

// check ends the run if it was stopped or its deadline has passed. Host functions whose cost grows with their
// arguments call it too.
func (c *Call) check() {
	if cause := c.stopCause(); cause != "" {
		c.abort(cause, stopText(cause))
	}
	left := time.Until(c.run.deadline)
	if left <= 0 {
		c.abort(abi.Timeout, c.timeoutText())
	}
	c.checkMemory(c.run.deadline.Add(-left))
	if w := c.run.worker; w != nil {
		w.throttle()
	}
}

// turn is how long a guest computes before it lets other goroutines use its processor. Without that, Go would
// interrupt it only after ten times as long.
const turn = time.Millisecond

// yield is check for a guest that has computed for a while.
func (c *Call) yield() {
	if cause := c.stopCause(); cause != "" {
		c.abort(cause, stopText(cause))
	}
	left := time.Until(c.run.deadline) // reads one clock, and time.Now two
	if left <= 0 {
		c.abort(abi.Timeout, c.timeoutText())
	}
	now := c.run.deadline.Add(-left)
	c.checkStack()
	c.checkMemory(now)
	if w := c.run.worker; w != nil {
		w.throttle()
	}
	if now.Sub(c.run.slice) >= turn {
		runtime.Gosched()
		c.beginTurn()
	}
}

func (c *Call) stopCause() abi.Cause {
	if i := c.stopped.Load(); i < uint32(len(stopCauses)) {
		return stopCauses[i]
	}
	return ""
}

func stopText(cause abi.Cause) string {
	switch cause {
	case abi.Interrupted:
		return "interrupted: the host is stopping"
	case abi.LeaseLost:
		return "lease lost: the broker took the message back"
	}
	return "cancelled by an operator"
}

func (c *Call) timeoutText() string {
	if c.run.starting {
		return fmt.Sprintf("an instance takes longer than %s to start (start_timeout)", c.run.m.cfg.StartTimeout)
	}
	return fmt.Sprintf("deadline of %s exceeded", c.run.m.cfg.Timeout)
}

// remaining is the time until the deadline, or until the host stops if that is earlier.
func (c *Call) remaining() time.Duration {
	left := time.Until(c.run.deadline)
	drainEnd := &c.drainEnd
	if w := c.run.worker; w != nil {
		if w.message == nil {
			return min(left, c.run.m.cfg.Timeout)
		}
		drainEnd = &w.message.drainEnd
	}
	if t := c.run.tape; t != nil {
		left = time.Duration(t.Deadline() - t.Now())
	}
	// A durable run that is cut off goes on elsewhere. Whether its host was stopping must not change what it does.
	if drain := drainEnd.Load(); drain != nil && c.Journal == nil {
		if stops := time.Until(*drain); stops < left {
			c.run.toldToStop = true
			return stops
		}
	}
	return left
}

// resume follows every wait. It ends the run if it was stopped or its deadline has passed. Otherwise the
// guest's turn starts again, because others had the processor in the meantime.
func (c *Call) resume() {
	c.beginTurn()
	c.check()
}

func (c *Call) beginTurn() {
	c.run.slice = time.Now()
	if w := c.run.worker; w != nil {
		w.computes = c.run.slice
	}
}
