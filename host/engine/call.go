package engine

import (
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/tetratelabs/wazero/api"

	"github.com/guesthand/guesthand/abi"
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
	reported atomic.Pointer[Progress]

	alarm alarm

	seeMemory func(api.Memory) // if set, it is called at the end of the run; for tests

	run run
}

// run is the state of a run in progress. Only the goroutine that runs it uses it.
type run struct {
	m             *Module
	instance      *instance // nil until it has started
	unstarted     *instance // the instance while it starts
	worker        *worker   // nil unless this is the Call of a Worker instance
	files         *files    // the instance's, also while it starts
	deadline      time.Time
	memoryChecked time.Time
	// slice is when the guest last let other goroutines use its processor.
	slice time.Time
	// starting is true until the instance has started. Until then most host functions answer that they are not
	// granted.
	starting bool
	startUse
	// clockBehind is how far the guest's monotonic clock is behind the host's, in ns.
	clockBehind int64

	ended bool // the host decided how the run ends; end says how
	end   abi.End

	environ   []string // made when the guest asks
	unset     []string // the last variables that the guest looked for and did not find
	closedFds uint8    // the streams that the guest closed, one bit each
	log       guestlog.Log
	trapStack string       // the calls in which the guest trapped, if the module has names
	kernel    *kernel      // the instance's, if it is an Extism plug-in
	function  api.Function // the guest's function that the host called
	tape      *tape.Tape   // nil if the run is neither recorded, replayed nor durable

	progress
	calls
	// caller has called a capability's import, whose name is called.
	caller api.Module
	called string
}

// startUse is what the guest asked for while it started. All instances made from that start share the answers.
type startUse struct {
	readClock, readEnvironment bool
	readShared                 bool // start.time or start.seed
	watched                    bool // the guest reports a draw when it gives those to its script
	drawing                    *drawing
}

// progress is what the guest has done with its message.
type progress struct {
	stdin     int // how much of the payload the guest read from stdin
	output    []byte
	state     []byte
	stateSet  bool
	errorText string
	sends     []Send

	// toldToStop reports that the guest learned that the host stops before the guest's deadline, and made no
	// request and sent no message since.
	toldToStop bool

	strict      bool               // the guest has called "run_strict"
	keepSends   bool               // the guest has called "run_keep_sends"
	refusal     refusal            // the latest
	worst       capability.Refusal // the first of the most severe class
	worstLogged bool               // its capability has warned of it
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
	if c.reported.Load() != nil {
		c.reported.Store(nil)
	}
	c.alarm.reset()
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
		c.alarm.ring()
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
	if c.run.m != m { // the open calls of a worker read it
		c.run.m = m
	}
	c.run.log.Begin((*logSource)(c), m.logs, m.scrub, m.cfg.Log)
}

// begin sets the deadline to d from now. Contexts and channels of an earlier deadline end, so nothing may still wait
// for them.
func (c *Call) begin(now time.Time, d time.Duration) {
	c.run.deadline = now.Add(d)
	c.run.slice = now
	c.run.memoryChecked = now
	c.alarm.reset()
}

// finish ends the run: from here on Stop has no effect. It returns the cause that Stop was given before, or "".
func (c *Call) finish() abi.Cause {
	if c.run.worker != nil { // its calls go on
		return c.stopCause()
	}
	index := c.stopped.Swap(over)
	c.alarm.release()
	c.endCalls()
	if index < uint32(len(stopCauses)) {
		return stopCauses[index]
	}
	return ""
}

func (c *Call) logger() *slog.Logger {
	if c.Logger != nil {
		return c.Logger
	}
	return c.run.m.engine.logger
}
