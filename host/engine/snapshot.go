package engine

import (
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/tetratelabs/wazero/api"
	"github.com/tetratelabs/wazero/experimental"

	"github.com/guesthand/guesthand/host/engine/internal/image"
	"github.com/guesthand/guesthand/host/engine/internal/tmpfs"
	"github.com/guesthand/guesthand/host/engine/rewrite"
	"github.com/guesthand/guesthand/host/internal/capability"
	"github.com/guesthand/guesthand/host/internal/durable/tape"
)

// snapshot is the state of a newly started instance: its memory and its globals. A snapshot is only taken if
// tables and segments are as the module's bytes define them.
//
// Instances made from a snapshot start without running any of the guest's code. Between messages they are
// restored to it, which takes a few microseconds.
type snapshot struct {
	image   *image.Image
	globals []uint64   // in the order of code.Globals
	files   *tmpfs.FS  // nil if the start did not use /tmp
	taken   tape.Image // Clock is the host's, unless the module has an origin
	random  randomness
	use     startUse

	// Only a warm image has these: what capabilities know about its memory, and the latest ids that the guest may have kept.
	kept           map[*capability.Kind]capability.Cloner
	lastID, lastFD uint32
}

// keeps reports whether messages find what capabilities have kept. s may be nil.
func (s *snapshot) keeps() bool { return s != nil && s.kept != nil }

// snapshot takes the state of an instance that has just started. The error says why that is not possible.
func (m *Module) snapshot(inst *instance, run *run) (*snapshot, error) {
	switch {
	case m.code.NoImage != "":
		return nil, errors.New(m.code.NoImage)
	case inst.memory.size == 0:
		return nil, errors.New("the module has no memory of its own")
	case inst.memory.size > math.MaxUint32: // wazero cannot report such a size
		return nil, fmt.Errorf("its memory of %s is too large for an image", sizeText(inst.memory.size))
	case run.readEnvironment:
		return nil, errors.New("it reads a message's environment while starting")
	case inst.kernel != nil && !inst.kernel.blank():
		return nil, errors.New("it keeps blocks or variables of Extism's while starting")
	case inst.altered():
		return nil, errors.New("it changes a table or drops a segment while starting")
	}
	memory, ok := inst.guest.Read(0, inst.guest.Size())
	if !ok {
		return nil, errors.New("its memory cannot be read")
	}
	inst.files.imaged = true
	s := &snapshot{globals: make([]uint64, len(inst.globals)), files: inst.files.started, taken: run.taken(), use: run.startUse}
	for i, g := range inst.globals {
		s.globals[i] = g.Get()
	}
	var err error
	s.random, err = run.random(inst, memory)
	if err != nil {
		return nil, err
	}
	if inst.snapshot != nil {
		s.image, err = inst.snapshot.image.Derive(memory)
	} else {
		s.image, err = image.New(memory, m.mostMemory())
	}
	if err == nil && s.image.Unshared() != nil { // released hosts have no image on such a system
		s.random.drawn = true
	}
	return s, err
}

// begin prepares an instance for a message, with new random numbers. It returns how far the instance's
// monotonic clock is behind the host's, in ns.
func (s *snapshot) begin(memory api.Memory, t *tape.Tape) (clockBehind int64) {
	s.random.renew(memory, t)
	return nanotime() - s.taken.Clock
}

// taken is what the guest knows when the image is taken.
func (r *run) taken() tape.Image {
	if r.tape != nil {
		return r.tape.Image()
	}
	return tape.Image{Clock: nanotime()}
}

// mostMemory is the size to which an instance's memory may grow, in bytes.
func (m *Module) mostMemory() uint64 {
	if own := m.outline.Memory.Max; own > 0 {
		return min(m.cfg.Memory, own)
	}
	return m.cfg.Memory
}

// fromSnapshot makes an instance in the state of the snapshot.
func (m *Module) fromSnapshot(c *Call, s *snapshot) (inst *instance, err error) {
	over, err := s.image.NewSpace()
	if err != nil {
		return nil, err
	}
	began := time.Now()
	inst = m.newInstance()
	inst.snapshot = s
	inst.over = over
	inst.memory.space = over
	inst.memory.shared = s.image.Size()
	inst.memory.copied = over.Written()
	defer func() {
		// wazero panics if it gets no memory for the module's minimum size.
		if p := recover(); p != nil {
			err = fmt.Errorf("%v", p)
		}
		if err != nil {
			inst.close()
			inst = nil
		}
	}()
	if err := m.instantiate(c, inst); err != nil {
		return inst, err
	}
	if !inst.resizeTo(s.image.Size()) {
		return inst, errors.New("its memory cannot be made as large as it was")
	}
	inst.setGlobals()
	inst.lastID = s.lastID
	inst.files.started = s.files
	inst.memory.holdFiles(s.files.Size()) // they have fitted during the start
	inst.startSize = inst.size()
	inst.startTook = time.Since(began)
	return inst, inst.findEntry()
}

// resizeTo changes the size of the memory. A guest can only make its memory larger. But wazero accepts any size
// that the allocator returns, and passes it on to the compiled code.
func (i *instance) resizeTo(size uint64) bool {
	if uint64(i.guest.Size()) == size {
		return true
	}
	i.memory.fixed = size
	_, ok := i.guest.Grow(1)
	i.memory.fixed = 0
	return ok && uint64(i.guest.Size()) == size
}

func (i *instance) setGlobals() {
	for n, g := range i.globals {
		g.Set(i.snapshot.globals[n])
	}
}

// altered reports whether the instance changed something that cannot be restored: a table or a segment.
func (i *instance) altered() bool {
	return i.alteredGlobal != nil && i.alteredGlobal.Get() != 0
}

// restore returns the instance to the state of its snapshot, after a run that returned. If restore fails, the
// instance must not serve another message.
func (i *instance) restore() bool {
	if i.altered() || !i.resizeTo(i.snapshot.image.Size()) || i.over.Restore() != nil {
		return false
	}
	i.memory.copied = i.over.Written()/copiedStep*copiedStep + i.over.Mirrored()
	i.setGlobals()
	i.lastID, i.kept = i.snapshot.lastID, nil
	if i.kernel != nil {
		i.kernel.restart()
	}
	return true
}

// findGlobals looks up the globals that a snapshot holds, and the one that shows other changes.
func (i *instance) findGlobals() error {
	for _, name := range i.m.code.Globals {
		g, ok := i.mod.ExportedGlobal(name).(api.MutableGlobal)
		if !ok {
			return fmt.Errorf("the global %s is missing", name)
		}
		i.globals = append(i.globals, g)
	}
	if i.m.code.Alters {
		i.alteredGlobal = i.mod.ExportedGlobal(rewrite.AlteredName)
		if i.alteredGlobal == nil {
			return fmt.Errorf("the global %s is missing", rewrite.AlteredName)
		}
	}
	return nil
}

// instantiate makes the instance's module without running any of its code.
func (m *Module) instantiate(c *Call, inst *instance) error {
	ctx := experimental.WithMemoryAllocator(c.guestContext(), inst.memory)
	mod, err := m.code.Machine.Runtime.InstantiateModule(ctx, m.code.Compiled, m.guest)
	if err != nil {
		return err
	}
	inst.mod = mod
	if m.outline.Memory != nil {
		inst.guest = mod.Memory()
	}
	return inst.findGlobals()
}
