package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"time"

	"github.com/tetratelabs/wazero/api"
	"github.com/tetratelabs/wazero/experimental"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/check"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/extismmem"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/image"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/inner"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/peek"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/profile"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/tmpfs"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
	"github.com/guesthand/guesthand/host/internal/sandbox/instance/kind"
	"github.com/guesthand/guesthand/host/internal/sandbox/tape"
)

// instance is a module with a memory of its own. One run uses it at a time. Its exported methods are the default steps of
// kind.Lifecycle. The engine takes every step through the field lifecycle, so that the module's kind can replace the step.
type instance struct {
	m         *Module
	lifecycle kind.Lifecycle
	own       *Call // has the calls of a worker instance; nil in other kinds

	mod      api.Module
	guest    api.Memory // the memory of mod
	memory   *linearMemory
	files    files
	kernel   *kernel    // nil unless the module is an Extism plug-in
	siblings *inner.Set // the instances of inner modules; nil until the guest calls an inner module

	// entry is handle, _start or a plug-in's function. It is kept because each lookup of an export allocates a
	// new call stack of 12 KiB.
	entry api.Function
	stack [1]uint64 // holds the entry's result
	// unfinished is the export that reports whether a message has left something running, such as goroutines. It is nil
	// if the module has no such export, or if the answer does not matter for the instance's kind.
	unfinished api.Function
	probe      *profile.Probe // nil unless the current run is sampled; see firstuse.go
	warming    bool           // the instance replays samples, and keeps what they leave in its memory

	runs        int
	holdings    holdings
	leftover    string // work that a message has left unfinished, so that the instance must not serve another; or ""
	clockBehind int64  // see recording.clockBehind
	measuredAt  int64  // the nanotime at which countWritten last searched the memory
	idleSince   int64  // the nanotime at which the instance became idle
	// kept has what capabilities know about this memory, if the memory serves several messages.
	kept map[*capability.Kind]*any
	// lastID is the id of the latest call. The next message's calls get higher ids, because the guest may have kept this id.
	lastID uint32

	startSize uint64 // of the memory after the start, in bytes
	startTook time.Duration

	// globals are the exports that code.Globals names. alteredGlobal is not nil if the module can also change
	// tables or drop segments.
	globals       []api.MutableGlobal
	alteredGlobal api.Global
	// snapshot is the state that the instance was made from, or nil if the instance was started. overlay is the
	// copy-on-write mapping of the snapshot's image.
	snapshot *snapshot
	overlay  image.Space
	base     *base // the base that the instance's start began with, or nil
}

func newInstance(m *Module) *instance {
	inst := &instance{m: m, memory: &linearMemory{limit: m.cfg.Memory, onHeap: m.program.code.Machine.ClosesOnDone}}
	inst.files.memory = inst.memory
	if m.program.dialect == Extism {
		inst.kernel = &kernel{Memory: extismmem.New(inst.memory, m.cfg.Memory)}
	}
	inst.lifecycle = m.kind.New(inst)
	return inst
}

// Start implements kind.Lifecycle. Each message will begin with the files that the start has left.
func (i *instance) Start(run context.Context) (abi.End, bool) {
	c := callOf(run)
	began := time.Now()
	if err := i.initialize(c); err != nil {
		end := i.startFailure(c, err, c.finish())
		i.Close()
		return end, false
	}
	if i.files.disk.Locks() > 0 {
		i.Close()
		return abi.End{Cause: abi.Load, Text: lockOfStart}, false
	}
	i.files.started = i.files.current
	i.files.discardChanges()
	i.warnOfDisk(i.files.disk.Freeze())
	i.files.disk = nil
	i.noteStarted(began)
	return abi.End{}, true
}

func (i *instance) noteStarted(began time.Time) {
	i.startSize = i.size()
	i.files.startLocks = i.files.disk.Locks()
	i.startTook = time.Since(began)
}

// initialize instantiates the module, and runs its start: all of it, or the part that follows the module's base.
func (i *instance) initialize(c *Call) (err error) {
	c.run.starting = true
	c.run.kernel = i.kernel
	c.run.files = &i.files
	c.run.unstarted = i
	if cause := c.stop.Cause(); cause != "" {
		c.run.ending.forceStop(cause)
		return errEnded
	}
	defer catchPanic(&err)
	var initializers []string
	if b := i.m.base.Load(); b != nil {
		initializers = []string{check.OwnStartExport}
		err = i.loadBase(c, b)
	} else {
		initializers, err = i.loadData(c)
	}
	if err != nil {
		return err
	}
	for _, name := range initializers {
		c.run.function = i.mod.ExportedFunction(name)
		if err := callForEffect(c.guestContext(), c.run.function); err != nil {
			return err
		}
	}
	return i.findEntry()
}

// loadData instantiates the module and writes its data segments. It returns the exports that start the instance.
func (i *instance) loadData(c *Call) (initializers []string, err error) {
	if err := i.instantiate(c); err != nil {
		return nil, err
	}
	p := i.m.program
	for _, s := range p.code.Data {
		if !i.guest.Write(s.Offset, s.Init) {
			return nil, errors.New("a data segment is outside the memory")
		}
	}
	if p.code.Start {
		return append([]string{rewrite.StartName}, p.initializers...), nil
	}
	return p.initializers, nil
}

// catchPanic turns a panic into an error, and must be deferred. wazero panics if it gets no memory for the module's
// minimum size.
func catchPanic(err *error) {
	if p := recover(); p != nil {
		*err = fmt.Errorf("%v", p)
	}
}

// startFailure returns the end of a start that has failed with err. stopCause is the cause that Call.Stop was given, or "".
func (i *instance) startFailure(c *Call, err error, stopCause abi.Cause) abi.End {
	c.run.log.Flush()
	i.kernel.collect(c)
	end := c.run.ending.ofFailure(i, err, stopCause)
	if end.Cause == abi.Trap || end.Cause == abi.Load {
		return abi.End{Cause: abi.Load, Text: "an instance cannot start: " + end.Text}
	}
	return end
}

// instantiate makes the instance's module without running any of its code.
func (i *instance) instantiate(c *Call) error {
	p := i.m.program
	ctx := experimental.WithMemoryAllocator(c.guestContext(), i.memory)
	mod, err := p.code.Machine.Runtime.InstantiateModule(ctx, p.code.Compiled, p.wazeroConfig)
	if err != nil {
		return err
	}
	i.mod = mod
	if p.outline.Memory != nil {
		i.guest = mod.Memory()
	}
	return i.findGlobals()
}

func (i *instance) findEntry() error {
	p := i.m.program
	i.entry = i.mod.ExportedFunction(p.entry)
	if i.entry == nil {
		return errors.New("the export " + p.entry + " is missing")
	}
	if i.m.kind.SharesMemory && !i.m.kind.Background {
		i.watchUnfinished()
	}
	return nil
}

// watchUnfinished makes Serve ask the guest after each message whether the message has left something running.
func (i *instance) watchUnfinished() {
	if i.m.program.reportsUnfinished {
		i.unfinished = i.mod.ExportedFunction(check.UnfinishedExport)
	}
}

// callForEffect calls a function whose result nobody reads. wazero's machine code writes the result through a pointer that
// the garbage collector does not see. So the stack must be kept alive, or its memory may belong to another object by then.
func callForEffect(ctx context.Context, f api.Function) error {
	stack := make([]uint64, 2) // only hs_init takes parameters: argc and argv, which may be 0
	err := f.CallWithStack(ctx, stack)
	runtime.KeepAlive(stack)
	return err
}

// Acquire implements kind.Lifecycle. An idle instance does nothing, so it is always ready.
func (i *instance) Acquire(context.Context) bool { return true }

// Serve implements kind.Lifecycle. Whatever the guest has begun ends with the message.
func (i *instance) Serve(run context.Context, end *abi.End) {
	c := callOf(run)
	c.run.calls.memory = i.memory
	c.run.calls.lastID = i.lastID
	var err error
	if i.attach(c) {
		err = i.callEntry(c)
		if err == nil && i.unfinished != nil && i.leftSomethingRunning(c) {
			i.noteLeftover("a message has left a goroutine or a promise unfinished")
		}
		if len(c.run.calls.open) > 0 && c.run.ending.reportsSuccess(i, err) {
			catchAbort(c.run.calls.awaitWrites)
		}
		if err == nil && c.run.recording.active() {
			catchAbort(c.run.recording.catchUp)
		}
		i.awaitDeliveries(c, err)
	}
	i.detach(c, err, c.finish(), end)
}

// attach prepares the instance and a Call for a message. It returns false if the run has ended before the guest could run.
func (i *instance) attach(c *Call) bool {
	r := &c.run
	r.starting = false
	r.output.errorText = ""
	r.attributes.environ = nil // the environment of the start may lack the secrets
	r.instance = i
	r.unstarted = nil
	r.kernel = i.kernel
	r.files = &i.files
	i.memory.beginRun(i.m.engine.gate)
	if i.kernel != nil {
		i.kernel.begin(i.runs == 0, len(c.Payload))
	}
	var from *tape.Image
	if s := i.snapshot; s != nil {
		if i.runs == 0 || !i.m.kind.SharesMemory { // the memory is exactly that of the image
			s.random.reseed(i.guest, &r.recording)
			i.clockBehind = nanotime() - s.taken.Clock
		}
		r.recording.clockBehind = i.clockBehind
		from = &s.taken
	}
	r.recording.enter(from)
	i.stack[0] = 0
	i.runs++
	if cause := c.stop.Cause(); cause != "" {
		r.ending.forced = false // a stop also overrules an end that the tape has just forced
		r.ending.forceStop(cause)
	}
	return !r.ending.forced
}

func (i *instance) callEntry(c *Call) error {
	c.run.function = i.entry
	err := i.entry.CallWithStack(c.guestContext(), i.stack[:])
	i.lastID = c.run.calls.lastID
	return err
}

// detach undoes attach, and sets how the message's run has ended. err is the error of callEntry, and stopCause is the
// cause that Call.Stop was given, or "".
func (i *instance) detach(c *Call, err error, stopCause abi.Cause, end *abi.End) {
	c.run.instance = nil
	c.run.log.Flush()
	i.kernel.collect(c)
	c.run.ending.ofMessage(i, err, stopCause, end)
	c.run.calls.judgeWrites(end)
}

// awaitDeliveries follows callEntry, whose error is err.
func (i *instance) awaitDeliveries(c *Call, err error) {
	if len(c.run.calls.sessions) > 0 && c.run.ending.reportsSuccess(i, err) {
		catchAbort(c.run.calls.awaitDeliveries)
	}
}

// leftSomethingRunning asks the guest whether something that the message has started would go on during the next message.
// The message has already ended, so nothing that happens here changes its result, not even a deadline that passes.
func (i *instance) leftSomethingRunning(c *Call) bool {
	var stack [1]uint64
	err := i.unfinished.CallWithStack(c.guestContext(), stack[:])
	c.run.ending.endState = endState{}
	return err != nil || stack[0] != 0
}

// noteLeftover notes why the instance must not serve another message. The first reason stands, and why may be "".
func (i *instance) noteLeftover(why string) { i.leftover = cmp.Or(i.leftover, why) }

// State implements kind.Instance.
func (i *instance) State() kind.State {
	return kind.State{Size: i.size(), StartSize: i.startSize, Limit: i.m.cfg.Memory, Leftover: i.leftover}
}

func (i *instance) size() uint64 { return i.memory.size + i.memory.external }

// Reusable implements kind.Lifecycle. An instance whose guest has not returned may be in any state, and is discarded.
func (i *instance) Reusable(end *abi.End) (bool, string) {
	return end.Cause == abi.Returned && i.leftover == "", ""
}

// mayServeAgain applies the limits that hold for every kind, and then asks the instance's kind.
func (i *instance) mayServeAgain(end *abi.End) bool {
	idsRunOut := i.lastID > tmpfs.FirstFD/2 // the ids of calls are descriptors, and must stay below those of files
	if i.runs >= i.m.cfg.Recycle || idsRunOut {
		return false
	}
	ok, reason := i.lifecycle.Reusable(end)
	if ok && i.holdings.worn != "" {
		ok = false
		reason = i.holdings.worn
	}
	if reason != "" {
		i.m.report.instanceReplaced(i.m.scrub.String(reason))
	}
	return ok
}

// Recycle implements kind.Lifecycle. It restores the memory unless messages share it, and tells the module what the run cost.
func (i *instance) Recycle(keep bool) bool {
	sharesMemory := i.m.kind.SharesMemory
	if keep && sharesMemory {
		i.countWritten()
	}
	if !keep && i.entry != nil { // for an instance that is kept, restore measures how much of the image was changed
		i.memory.copied = i.implicitMemory()
	}
	if keep && peek.StackSize(i.entry) > keptStack {
		keep = i.findEntry() == nil // looking the export up again makes a new, small stack
	}
	sizeInRun := i.memory.size
	keep = keep && (sharesMemory || i.restore()) && i.files.discardChanges()
	i.memory.bodies = 0
	i.m.memory.recordUsage(max(i.memory.peak, i.memory.cost(sizeInRun)))
	i.memory.peak = 0
	if keep {
		i.m.memory.settle(i.memory)
	}
	return keep
}

// measureEvery is the least time between two searches for an instance's written pages. A search costs more than a small run.
const measureEvery = 10 * time.Millisecond

// countWritten measures how much of its image an instance has overwritten. It is for instances that are never restored.
func (i *instance) countWritten() {
	now := nanotime()
	if i.overlay != nil && (i.runs == 1 || now-i.measuredAt > int64(measureEvery)) {
		i.memory.copied = i.implicitMemory()
		i.measuredAt = now
	}
}

// implicitMemory measures the memory that the instance has taken without asking the host: its call stack, and the pages of
// the image that it has written. The result is rounded down to a multiple of copiedStep.
func (i *instance) implicitMemory() uint64 {
	size := uint64(peek.StackSize(i.entry))
	if i.overlay != nil {
		size += i.overlay.Measure()
	}
	return size / copiedStep * copiedStep
}

// capabilityState implements capability.Run.Kept.
func (i *instance) capabilityState(k *capability.Kind) *any {
	fromWarmImage := i.snapshot != nil && i.snapshot.kept != nil
	if !i.m.kind.SharesMemory && !fromWarmImage {
		return nil
	}
	if i.kept == nil {
		i.kept = map[*capability.Kind]*any{}
	}
	if i.kept[k] == nil {
		i.kept[k] = new(any)
		if fromWarmImage && i.snapshot.kept[k] != nil {
			*i.kept[k] = i.snapshot.kept[k].Clone()
		}
	}
	return i.kept[k]
}

// Close implements kind.Lifecycle. No function of the guest may be running. Close may be called twice.
func (i *instance) Close() {
	if i.mod != nil {
		if err := errors.Join(i.siblings.Close(), i.mod.Close(context.Background())); err != nil {
			i.m.report.warn("could not close an instance", logkey.Error, err)
		}
		// A Call may still point to the instance, and must not keep wazero's objects alive.
		i.mod = nil
		i.guest = nil
		i.siblings = nil
		i.entry = nil
		i.unfinished = nil
		i.globals = nil
		i.alteredGlobal = nil
	}
	if i.kernel != nil {
		i.kernel.Drop()
	}
	i.closeDisk()
	i.files = files{}
	i.memory.Free()
	i.m.engine.budget.GiveBack(i.memory.reserved)
	i.memory.reserved = 0
}
