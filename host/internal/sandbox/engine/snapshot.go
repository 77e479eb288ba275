package engine

import (
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/tetratelabs/wazero/api"

	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/image"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/tmpfs"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
	"github.com/guesthand/guesthand/host/internal/sandbox/tape"
)

// snapshot is the state of a newly started instance: its memory and its globals. A snapshot is only taken if
// tables and segments are as the module's bytes define them.
//
// An instance that is made from a snapshot is ready without running any of the guest's code. Between messages the instance
// is restored to the snapshot, which takes a few microseconds.
type snapshot struct {
	image   *image.Image
	globals []uint64   // in the order of code.Globals
	files   *tmpfs.FS  // nil if the start did not use /tmp
	taken   tape.Image // the guest's clock and settings at the time of the snapshot
	random  randomness
	start   startReads

	// Only a warm image has these fields. kept is what capabilities know about the image's memory. lastID and lastFD are
	// the highest call id and file descriptor that the guest may have kept from the samples.
	kept           map[*capability.Kind]capability.Cloner
	lastID, lastFD uint32
}

// takeSnapshot takes the state of an instance between two calls of the guest. start is what the guest has read while it
// started. The error says why a snapshot is not possible.
func takeSnapshot(inst *instance, start startReads, taken tape.Image) (*snapshot, error) {
	p := inst.m.program
	switch {
	case p.code.NoImage != "":
		return nil, errors.New(p.code.NoImage)
	case inst.memory.size == 0:
		return nil, errors.New("the module has no memory of its own")
	case inst.memory.size > math.MaxUint32: // wazero cannot report such a size
		return nil, fmt.Errorf("its memory of %s is too large for an image", sizeText(inst.memory.size))
	case start.environment:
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
	inst.files.inImage = true
	s := &snapshot{globals: make([]uint64, len(inst.globals)), files: inst.files.started, taken: taken, start: start}
	for i, g := range inst.globals {
		s.globals[i] = g.Get()
	}
	var err error
	if s.random, err = findRandomness(inst, start, memory); err != nil {
		return nil, err
	}
	switch {
	case inst.snapshot != nil:
		s.image, err = inst.snapshot.image.Derive(memory)
	case inst.base != nil:
		s.image, err = inst.base.snapshot.image.Layer(memory, inst.m.engine.budget)
	default:
		s.image, err = image.New(memory, p.maxMemory(inst.m.cfg.Memory))
	}
	if err == nil && s.image.Unshared() != nil { // on a system that cannot share an image, earlier releases use no image
		s.random.startedPerMessage = true
	}
	return s, err
}

// verify makes an instance from the snapshot, and compares that instance with the instance that was started.
func (s *snapshot) verify(c *Call, started *instance) error {
	if started.base != nil { // the base has shown that this module's instances can be made from a snapshot
		return nil
	}
	inst, err := s.newInstance(c)
	if err != nil {
		return err
	}
	defer inst.lifecycle.Close()
	same := s.image.Same(inst.overlay.Bytes())
	for i, g := range inst.globals {
		same = same && g.Get() == started.globals[i].Get()
	}
	if !same {
		return errors.New("an instance made from it differs")
	}
	return nil
}

// newInstance makes an instance of the Call's module in the state of the snapshot.
func (s *snapshot) newInstance(c *Call) (*instance, error) {
	overlay, err := s.image.NewSpace()
	if err != nil {
		return nil, err
	}
	began := time.Now()
	inst := newInstance(c.run.m)
	inst.snapshot = s
	inst.overlay = overlay
	inst.memory.space = overlay
	inst.memory.shared = s.image.Size()
	inst.memory.copied = overlay.Written()
	if err := inst.loadSnapshot(c); err != nil {
		inst.lifecycle.Close()
		return nil, err
	}
	inst.noteStarted(began)
	return inst, nil
}

// loadSnapshot instantiates the module over the snapshot's image.
func (i *instance) loadSnapshot(c *Call) (err error) {
	defer catchPanic(&err)
	s := i.snapshot
	if err := i.instantiateAs(c, s); err != nil {
		return err
	}
	i.lastID = s.lastID
	i.files.started = s.files
	i.memory.holdFiles(s.files.Size()) // cannot fail, because the same files fitted during the start
	return i.findEntry()
}

// instantiateAs instantiates the module with the size and the globals of a snapshot, whose image its space already holds.
func (i *instance) instantiateAs(c *Call, s *snapshot) error {
	if err := i.instantiate(c); err != nil {
		return err
	}
	if !i.resizeTo(s.image.Size()) {
		return errors.New("its memory cannot be made as large as it was")
	}
	i.setGlobals(s)
	return nil
}

// resizeTo changes the size of the memory. A guest can only make its memory larger. But wazero accepts any size
// that the allocator returns, and passes that size on to the compiled code.
func (i *instance) resizeTo(size uint64) bool {
	if uint64(i.guest.Size()) == size {
		return true
	}
	i.memory.forcedSize = size
	_, ok := i.guest.Grow(1)
	i.memory.forcedSize = 0
	return ok && uint64(i.guest.Size()) == size
}

func (i *instance) setGlobals(s *snapshot) {
	for n, g := range i.globals {
		g.Set(s.globals[n])
	}
}

// altered reports whether the instance has changed something that cannot be restored: a table or a segment.
func (i *instance) altered() bool {
	return i.alteredGlobal != nil && i.alteredGlobal.Get() != 0
}

// restore returns the instance to the state of its snapshot, after a run that has returned. It returns false if the
// instance has no snapshot or cannot be restored. The instance must then not serve another message.
func (i *instance) restore() bool {
	if i.snapshot == nil || i.altered() || !i.resizeTo(i.snapshot.image.Size()) || i.overlay.Restore() != nil {
		return false
	}
	i.memory.copied = i.overlay.Written()/copiedStep*copiedStep + i.overlay.Mirrored()
	i.setGlobals(i.snapshot)
	i.lastID = i.snapshot.lastID
	i.kept = nil
	if i.kernel != nil {
		i.kernel.restart()
	}
	return true
}

// findGlobals looks up the globals that a snapshot holds, and the global that shows changes to tables and segments.
func (i *instance) findGlobals() error {
	code := i.m.program.code
	for _, name := range code.Globals {
		g, ok := i.mod.ExportedGlobal(name).(api.MutableGlobal)
		if !ok {
			return fmt.Errorf("the global %s is missing", name)
		}
		i.globals = append(i.globals, g)
	}
	if code.Alters {
		i.alteredGlobal = i.mod.ExportedGlobal(rewrite.AlteredName)
		if i.alteredGlobal == nil {
			return fmt.Errorf("the global %s is missing", rewrite.AlteredName)
		}
	}
	return nil
}
