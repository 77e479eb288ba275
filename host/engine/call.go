package engine

import (
	"context"
	"fmt"
	"log/slog"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tetratelabs/wazero/api"
	"github.com/tetratelabs/wazero/sys"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/engine/internal/gorandom"
	"github.com/guesthand/guesthand/host/engine/internal/guestlog"
	"github.com/guesthand/guesthand/host/internal/capability"
	"github.com/guesthand/guesthand/host/internal/durable/tape"
)

// Call is the run of one message: its input, the way to stop it, and the state that host functions work on.
// After Reset it can be used again. A Call must not be copied.
//
// A Call is also the context of its run. The guest compares the deadline with the clock whenever it yields, so
// a run needs no timer and no goroutine. A channel is made only if something waits for Done.
type Call struct {
	Input

	// stopped is the index into stopCauses of the reason to end the run, or over.
	stopped  atomic.Uint32
	drainEnd atomic.Pointer[time.Time]

	waited  atomic.Bool // Done or context was called; otherwise the fields below are unused
	waiting sync.Mutex
	done    chan struct{} // made by Done; closed by Stop and at the deadline
	timer   *time.Timer   // closes done at the deadline
	closed  bool          // done is closed
	// ctx is made by context, for operations that wait within the run. It is kept because a run may wait often.
	// It ends with the run.
	ctx    context.Context
	cancel context.CancelFunc

	seeMemory func(api.Memory) // if set, it is called at the end of the run; for tests

	run run
}

// run is the state of a run in progress. Only the goroutine that runs it uses it.
type run struct {
	m             *Module
	instance      *instance // nil until it has started
	files         *files    // the instance's, also while it starts
	deadline      time.Time
	memoryChecked time.Time
	// slice is when the guest last let other goroutines use its processor.
	slice time.Time
	// starting is true until the instance has started. Until then most host functions answer that they are not
	// granted.
	starting bool
	// What the guest asked for while it started. All instances made from that start share the answers.
	readClock, readEnvironment bool
	randomDraws                int
	goSeed                     gorandom.Seed // the first draw, if it was as large as a seed
	// clockBehind is how far the guest's monotonic clock is behind the host's, in ns.
	clockBehind int64

	// toldToStop reports that the guest learned that the host stops before the guest's deadline, and made no
	// request and sent no message since.
	toldToStop bool

	ended bool // the host decided how the run ends; end says how
	end   abi.End

	strict      bool               // the guest has called "run_strict"
	keepSends   bool               // the guest has called "run_keep_sends"
	worst       capability.Refusal // the first of the most severe class
	worstLogged bool               // its capability has warned of it

	stdin     int      // how much of the payload the guest read from stdin
	environ   []string // made when the guest asks
	unset     []string // the last variables that the guest looked for and did not find
	closedFds uint8    // the streams that the guest closed, one bit each
	output    []byte
	state     []byte
	stateSet  bool
	errorText string
	log       guestlog.Log
	trapStack string // the calls in which the guest trapped, if the module has names
	refusal   refusal
	sends     []Send
	kernel    *kernel      // the instance's, if it is an Extism plug-in
	function  api.Function // the guest's function that the host called
	tape      *tape.Tape   // nil if the run is neither recorded, replayed nor durable

	calls
	// caller has called a capability's import, whose name is called.
	caller api.Module
	called string
}

// reset keeps the buffers of the log.
func (r *run) reset() {
	log := r.log
	*r = run{}
	r.log.Reuse(&log)
}

// over is the value of Call.stopped after the run has ended.
const over = 1 << 16

// stopCauses are the causes that Stop accepts.
var stopCauses = [...]abi.Cause{"", abi.Interrupted, abi.LeaseLost, abi.Cancelled}

// Reset prepares c for another message. No goroutine may still call Stop or SetDrainEnd for the previous one.
func (c *Call) Reset(in Input) {
	c.Input = in
	c.stopped.Store(0)
	if c.drainEnd.Load() != nil {
		c.drainEnd.Store(nil)
	}
	if c.waited.Load() {
		c.waited.Store(false)
		c.waiting.Lock()
		c.done, c.timer = nil, nil
		c.ctx, c.cancel = nil, nil
		c.closed = false
		c.waiting.Unlock()
	}
	c.run.reset()
}

// Stop ends the run with abi.Interrupted, abi.LeaseLost or abi.Cancelled, or prevents it from starting. Any
// other cause is a programming error and counts as Cancelled. Stop may be called from any goroutine at any time
// and does not wait. The first call wins; a call after the end of the run has no effect.
func (c *Call) Stop(cause abi.Cause) {
	index := uint32(len(stopCauses) - 1)
	for i, known := range stopCauses {
		if i > 0 && known == cause {
			index = uint32(i)
		}
	}
	if c.stopped.CompareAndSwap(0, index) {
		c.waiting.Lock()
		defer c.waiting.Unlock()
		c.closeDone()
		if c.cancel != nil {
			c.cancel()
		}
	}
}

// SetDrainEnd sets the time at which the host stops, which the guest learns through remaining(). The zero time
// removes it. SetDrainEnd may be called from any goroutine.
func (c *Call) SetDrainEnd(t time.Time) {
	if t.IsZero() {
		c.drainEnd.Store(nil)
		return
	}
	c.drainEnd.Store(&t)
}

// prepare makes c a run of m. The run has no deadline until begin.
func (c *Call) prepare(m *Module) {
	c.run.m = m
	c.run.log.Begin((*logSource)(c), m.logs, m.scrub, m.cfg.Log)
}

// begin sets the deadline to d from now. Contexts and channels of an earlier deadline end, so nothing may still wait
// for them.
func (c *Call) begin(now time.Time, d time.Duration) {
	c.run.deadline = now.Add(d)
	c.run.slice = now
	c.run.memoryChecked = now
	if c.waited.Load() {
		c.waiting.Lock()
		c.stopWaiting()
		c.done, c.closed, c.ctx, c.cancel = nil, false, nil, nil
		c.waiting.Unlock()
	}
}

// stopWaiting releases the timer of Done and the context. The caller holds waiting.
func (c *Call) stopWaiting() {
	if c.timer != nil {
		c.timer.Stop()
		c.timer = nil
	}
	if c.cancel != nil {
		c.cancel()
	}
}

// finish ends the run: from here on Stop has no effect. It returns the cause that Stop was given before, or "".
func (c *Call) finish() abi.Cause {
	index := c.stopped.Swap(over)
	if c.waited.Load() {
		c.waiting.Lock()
		c.stopWaiting()
		c.waiting.Unlock()
	}
	c.endCalls()
	if index < uint32(len(stopCauses)) {
		return stopCauses[index]
	}
	return ""
}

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
	if now.Sub(c.run.slice) >= turn {
		runtime.Gosched()
		c.run.slice = time.Now()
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
	if t := c.run.tape; t != nil {
		left = time.Duration(t.Deadline() - t.Now())
	}
	// A durable run that is cut off goes on elsewhere. Whether its host was stopping must not change what it does.
	if drain := c.drainEnd.Load(); drain != nil && c.Journal == nil {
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
	c.check()
	c.run.slice = time.Now()
}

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
	c.waiting.Lock()
	defer c.waiting.Unlock()
	if c.done == nil {
		c.waited.Store(true)
		c.done = make(chan struct{})
		c.closed = false
		if c.stopCause() != "" {
			c.closeDone()
		} else if !c.run.deadline.IsZero() {
			done := c.done
			c.timer = time.AfterFunc(time.Until(c.run.deadline), func() { c.deadlineOver(done) })
		}
	}
	return c.done
}

// context returns a context that ends with Stop, at the deadline and with the run. Unlike the Call, which is
// used again for other messages, it may outlive the run. It comes from the standard library, so that contexts
// derived from it need no goroutine.
func (c *Call) context() context.Context {
	c.waiting.Lock()
	defer c.waiting.Unlock()
	if c.ctx == nil {
		c.waited.Store(true)
		c.ctx, c.cancel = context.WithDeadline(context.Background(), c.run.deadline)
		if c.stopCause() != "" {
			c.cancel()
		}
	}
	return c.ctx
}

// deadlineOver closes the channel that the timer was started for, unless another run has replaced it.
func (c *Call) deadlineOver(done chan struct{}) {
	c.waiting.Lock()
	defer c.waiting.Unlock()
	if c.done == done {
		c.closeDone()
	}
}

// closeDone must be called with waiting held.
func (c *Call) closeDone() {
	if c.done != nil && !c.closed {
		close(c.done)
		c.closed = true
	}
}

// Err implements context.Context. It is not nil after Done was closed.
func (c *Call) Err() error {
	if c.stopCause() != "" {
		return context.Canceled
	}
	c.waiting.Lock()
	defer c.waiting.Unlock()
	if c.closed {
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

func (c *Call) logger() *slog.Logger {
	if c.Logger != nil {
		return c.Logger
	}
	return c.run.m.engine.logger
}
