package engine

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tetratelabs/wazero/api"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/declared"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/guestlog"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/stop"
)

// Call is the run of one message: its input, the way to stop it, and the state that host functions work on.
// After Reset it can be used again. A Call must not be copied.
//
// A Call is also the context of its run. The guest compares the deadline with the clock whenever it yields, so
// a run needs no timer and no goroutine. A channel is made only if something waits for Done.
type Call struct {
	Input

	// These four fields are also used outside the goroutine that runs the guest.
	stop     stop.Signal
	reported atomic.Pointer[Progress]
	live     atomic.Pointer[liveLog]
	inputMu  sync.RWMutex // a worker instance replaces Input while goroutines of open calls read its observers

	seeMemory func(api.Memory) // if set, it is called at the end of the run; for tests

	run run
}

// run is the state of a run in progress. Only the goroutine that runs the guest uses it.
type run struct {
	m     *Module
	scope scope

	base *baseReads // nil unless the run is the shared part of a start

	started    time.Time // Result.Started; zero until the run has its instance
	inquiryEnd time.Time // zero unless the guest is describing its stack; see overtime.go

	// These fields describe the guest's instance and its current activity.
	instance  *instance    // nil until the instance has started
	unstarted *instance    // the instance while it starts
	files     *files       // the instance's files, also while it starts
	kernel    *kernel      // the instance's kernel, if the module is an Extism plug-in
	function  api.Function // the guest's function that the host has called
	starting  bool         // the instance has not finished its start, so most host functions answer "not granted"
	needsNew  bool         // the message's previous run has met a limit that earlier work had used; see holdings.go

	// processor is ownProcessor, unless the guest works for a module's start, or is a worker instance that serves a message.
	processor    *processor
	ownProcessor processor

	// Each of these parts has one job, and a file of its own.
	watchdog   watchdog   // ends the run at its limits
	ending     ending     // knows how the run has ended
	calls      calls      // makes the guest's calls of capabilities
	refusals   refusals   // remembers what the host has refused the guest
	recording  recording  // records or repeats the run, and is the guest's clock
	attributes attributes // answers the guest's questions about the message and the handler
	streams    streams    // is the guest's stdin, stdout and stderr
	log        guestlog.Log

	timers map[string]int64 // when AssemblyScript's console.time was called, by label

	// end says how the run has ended, while the instance's kind and the sessions may still change that. They get a pointer
	// to this field, because a pointer into the Result would make every run allocate its Result on the heap.
	end abi.End

	output output
	start  startReads
}

// startReads is what the guest has read while it started. All instances that are made from that start share the values.
type startReads struct {
	clock, environment bool
	timeOrSeed         bool // the attribute start.time or start.seed
	// reportsUse is true if the guest's runtime tells the host whenever it passes that time or seed on to its script.
	reportsUse bool
	draws      *drawTracker // nil unless the memory may become an image
	rehearsal  declared.Rehearsal
}

// output is what the guest has produced for its message.
type output struct {
	result    []byte
	state     []byte
	stateSet  bool
	errorText string
	sends     []Send
	keepSends bool // the guest has called "run_keep_sends"
	// toldToStop is true if the guest has learned that the host stops before the guest's deadline, and has made no
	// request and sent no message since.
	toldToStop bool
}

// Reset prepares c for another message. No goroutine may still call Stop or SetDrainEnd for the previous one.
func (c *Call) Reset(in Input) {
	c.Input = in
	c.stop.Reset()
	if c.reported.Load() != nil { // a load is much cheaper than a store
		c.reported.Store(nil)
	}
	if c.live.Load() != nil {
		c.live.Store(nil)
	}
	log := c.run.log
	c.run = run{}
	c.run.log.Reuse(&log)
}

// Stop ends the run with abi.Interrupted, abi.LeaseLost or abi.Cancelled, or prevents it from starting. Any
// other cause is a programming error and counts as Cancelled. Stop may be called from any goroutine at any time
// and does not wait. The first call wins; a call after the end of the run has no effect.
func (c *Call) Stop(cause abi.Cause) { c.stop.Stop(cause) }

// SetDrainEnd sets the time at which the host stops, which the guest learns through remaining(). The zero time
// removes it. SetDrainEnd may be called from any goroutine.
func (c *Call) SetDrainEnd(t time.Time) { c.stop.SetDrainEnd(t) }

// Deadline implements context.Context.
func (c *Call) Deadline() (time.Time, bool) { return c.stop.Deadline(), !c.stop.Deadline().IsZero() }

// Done implements context.Context. The channel is closed by Stop and at the deadline.
func (c *Call) Done() <-chan struct{} { return c.stop.Done() }

// Err implements context.Context. It is not nil after Done was closed.
func (c *Call) Err() error { return c.stop.Err() }

// Value implements context.Context.
func (c *Call) Value(key any) any {
	if _, ok := key.(callKey); ok {
		return c
	}
	return nil
}

// callKey is the key under which a context that is derived from a Call finds the Call.
type callKey struct{}

// callOf returns the Call that a context is, or is derived from.
func callOf(ctx context.Context) *Call {
	if c, ok := ctx.(*Call); ok {
		return c
	}
	c, _ := ctx.Value(callKey{}).(*Call)
	return c
}

// guestContext returns the context for calling the guest's functions, which is usually the Call itself. If wazero watches
// the context, the run needs a separate context: wazero may start its watching goroutine after the run has ended, when the
// Call already belongs to another message.
func (c *Call) guestContext() context.Context {
	if c.run.m.program.code.Machine.ClosesOnDone {
		return context.WithValue(c.run.scope.context(), callKey{}, c)
	}
	return c
}

// contextForWait returns the context for a wait of a tape or a session, and pauses the processor for that wait.
func (c *Call) contextForWait() context.Context {
	c.run.processor.pause()
	return c.run.scope.context()
}

// prepare makes c a run of the module, and connects the run's parts. The run has no deadline until watchdog.begin.
func (c *Call) prepare(m *Module) {
	r := &c.run
	r.m = m
	r.scope = (*messageScope)(c)
	r.processor = &r.ownProcessor
	r.watchdog.c = c
	r.ending.c = c
	r.calls.c = c
	r.refusals.c = c
	r.recording.c = c
	r.attributes.c = c
	r.streams.c = c
	c.beginLog()
}

// finish ends the run: Stop has no effect from here on, and the open calls are cancelled and awaited. finish returns the
// cause of an earlier Stop, or "".
func (c *Call) finish() abi.Cause {
	cause := c.stop.Finish()
	c.run.calls.closeAll()
	return cause
}

// abort ends the run from within a host function, and does not return.
func (c *Call) abort(cause abi.Cause, text string) {
	c.run.ending.abort(abi.End{Cause: cause, Text: text})
}

// hasMessage is false while an instance starts, and while it does background work between messages.
func (c *Call) hasMessage() bool { return !c.run.starting && c.run.scope.message() != nil }

// isolated reports whether the guest must not call anything outside the host. The guest is isolated while it starts, because
// all messages will share the memory of that start. Only a worker instance may make calls while it starts.
func (c *Call) isolated() bool { return c.run.starting && !c.run.m.kind.Background }

func (c *Call) job() string { return cmp.Or(c.Job, c.run.m.cfg.Job) }

func (c *Call) logger() *slog.Logger { return cmp.Or(c.Logger, c.run.m.engine.logger) }
