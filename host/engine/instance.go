package engine

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"runtime"
	"time"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/engine/internal/check"
	"github.com/guesthand/guesthand/host/engine/internal/extismmem"
	"github.com/guesthand/guesthand/host/engine/internal/image"
	"github.com/guesthand/guesthand/host/engine/internal/inner"
	"github.com/guesthand/guesthand/host/engine/rewrite"
	"github.com/guesthand/guesthand/host/internal/capability"
	"github.com/guesthand/guesthand/host/logkey"
)

// instance is a started module. One run uses it at a time.
type instance struct {
	m      *Module
	mod    api.Module
	guest  api.Memory // the memory of mod
	memory *linearMemory
	files  files
	kernel *kernel // of an Extism plug-in
	// siblings is nil until the guest calls an inner module.
	siblings *inner.Set
	// entry is handle, _start or a plug-in's function. It is kept because each lookup of an export allocates a
	// new call stack of 12 KiB.
	entry api.Function
	stack [1]uint64 // holds the entry's result
	// unfinished is the export that reports whether a message left something running, such as goroutines. It is
	// nil if the module has no such export, or if instances are not reused.
	unfinished  api.Function
	runs        int
	spoiled     string  // why it must not serve another message, or ""
	worker      *worker // nil unless it is of that kind
	measured    int64   // when countWritten has, as nanotime returns it
	clockBehind int64   // see run
	idleSince   int64   // as nanotime returns it
	// kept has what capabilities know about this memory, if it serves several messages.
	kept map[*capability.Kind]*any
	// lastID is the latest id of a call. The next message gets others, because the guest may
	// have kept it.
	lastID uint32
	// startSize is the size of the memory after the start, in bytes.
	startSize uint64
	startTook time.Duration

	// globals are the exports that code.Globals names. alteredGlobal is not nil if the module can also change
	// tables or drop segments.
	globals       []api.MutableGlobal
	alteredGlobal api.Global
	// snapshot is the state that the instance was made from, or nil if it was started. over is the memory that
	// is mapped over the snapshot's image.
	snapshot *snapshot
	over     image.Space
}

func (m *Module) newInstance() *instance {
	inst := &instance{m: m, memory: &linearMemory{limit: m.cfg.Memory, onHeap: m.code.Machine.ClosesOnDone}}
	inst.files.memory = inst.memory
	if m.dialect == Extism {
		inst.kernel = &kernel{Memory: extismmem.New(inst.memory, m.cfg.Memory)}
	}
	return inst
}

// start makes and starts an instance within Config.StartTimeout. If it returns no instance, the end says why.
func (m *Module) start(c *Call) (*instance, abi.End) {
	c.begin(time.Now(), m.cfg.StartTimeout)
	if m.cfg.Instances == Worker {
		return m.startWorker(c)
	}
	return m.startIn(c)
}

// startIn runs the start in a Call that has its deadline.
func (m *Module) startIn(c *Call) (*instance, abi.End) {
	began := time.Now()
	c.run.starting = true
	inst := m.newInstance()
	c.run.kernel = inst.kernel
	c.run.files = &inst.files
	c.run.unstarted = inst
	defer func() { c.run.unstarted = nil }()
	if cause := c.stopCause(); cause != "" {
		c.finish()
		return nil, abi.End{Cause: cause, Text: stopText(cause)}
	}
	if w := c.run.worker; w != nil {
		w.adopt(inst)
	}
	if err := m.initialize(c, inst); err != nil {
		stopped := c.finish()
		c.run.log.Flush()
		c.collect()
		end := c.failed(inst, err, stopped)
		if end.Cause == abi.Trap || end.Cause == abi.Load {
			end = abi.End{Cause: abi.Load, Text: "an instance cannot start: " + end.Text}
		}
		if inst.worker != nil {
			inst.worker.release()
		}
		inst.free()
		return nil, end
	}
	if inst.worker == nil {
		inst.files.started = inst.files.current
		inst.files.end()
		inst.warnOfDisk(inst.files.disk.Freeze())
		inst.files.disk = nil
	}
	inst.startSize = inst.size()
	inst.startTook = time.Since(began)
	return inst, abi.End{}
}

// initialize starts an instance: it writes the data segments and calls the start function and _initialize.
func (m *Module) initialize(c *Call, inst *instance) (err error) {
	defer func() {
		// wazero panics if it gets no memory for the module's minimum size.
		if p := recover(); p != nil {
			err = fmt.Errorf("%v", p)
		}
	}()
	if err := m.instantiate(c, inst); err != nil {
		return err
	}
	for _, s := range m.code.Data {
		if !inst.guest.Write(s.Offset, s.Init) {
			return errors.New("a data segment is outside the memory")
		}
	}
	starters := m.starters
	if m.code.Start {
		starters = append([]string{rewrite.StartName}, starters...)
	}
	for _, name := range starters {
		c.run.function = inst.mod.ExportedFunction(name)
		if err := callForEffect(c.guestContext(), c.run.function); err != nil {
			return err
		}
	}
	if err := inst.findEntry(); err != nil || inst.worker == nil {
		return err
	}
	return inst.worker.finishStart()
}

func (i *instance) findEntry() error {
	i.entry = i.mod.ExportedFunction(i.m.entry)
	if i.entry == nil {
		return errors.New("the export " + i.m.entry + " is missing")
	}
	if i.m.reuse && i.worker == nil && i.m.reportsUnfinished {
		i.unfinished = i.mod.ExportedFunction(check.UnfinishedExport)
	}
	return nil
}

// guestConfig is wazero's configuration for guests. The host's own functions in wasi.go and wasienv.go provide
// what differs between messages, and also streams, sleep, clocks and random numbers. The random source here is
// not used; it only stops wazero from seeding one for each instance.
func guestConfig() wazero.ModuleConfig {
	return wazero.NewModuleConfig().WithName("").WithStartFunctions().WithRandSource(rand.Reader)
}

// leftBehind reports whether something that the message started would go on during the next message. The
// message has already ended, so nothing that happens here changes its result, not even a deadline that passes.
func (i *instance) leftBehind(c *Call) bool {
	if i.unfinished == nil {
		return false
	}
	var stack [1]uint64
	err := i.unfinished.CallWithStack(c.guestContext(), stack[:])
	c.run.ended = false
	return err != nil || stack[0] != 0
}

// callForEffect calls a function whose result nobody reads. wazero's machine code writes the result through a pointer that
// the collector does not see. So the place must be kept alive, or it may belong to something else by then.
func callForEffect(ctx context.Context, f api.Function) error {
	stack := make([]uint64, 2) // only hs_init takes parameters: argc and argv, which may be 0
	err := f.CallWithStack(ctx, stack)
	runtime.KeepAlive(stack)
	return err
}

func (i *instance) size() uint64 { return i.memory.size + i.memory.beside }

// close releases the instance. No call may be running on it.
func (i *instance) close() {
	if i.worker != nil {
		i.worker.retire()
	} else {
		i.free()
	}
}

func (i *instance) free() {
	if i.mod != nil {
		if err := errors.Join(i.siblings.Close(), i.mod.Close(context.Background())); err != nil {
			i.m.engine.logger.Warn("could not close an instance", logkey.Job, i.m.cfg.Job, logkey.Error, err)
		}
		i.mod, i.guest = nil, nil
		i.siblings = nil
		i.entry, i.unfinished = nil, nil
		i.globals, i.alteredGlobal = nil, nil
	}
	if i.kernel != nil {
		i.kernel.Drop()
	}
	i.closeDisk()
	i.files = files{} // a Call may still point here
	i.memory.Free()
	i.m.engine.budget.GiveBack(i.memory.reserved)
	i.memory.reserved = 0
}
