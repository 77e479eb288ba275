package inner

import (
	"encoding/binary"
	"errors"

	"github.com/tetratelabs/wazero/api"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

// The offsets in a frame. Addresses and sizes have four bytes, and slots and globals eight.
const (
	memoryAt    = 0
	memorySize  = 4
	globalsAt   = 8
	globalsSize = 12
	slotsAt     = 16

	// FrameSize is the size of a frame in bytes.
	FrameSize = slotsAt + 8*rewrite.InnerSlots
)

// maxMemory is the size that a sibling's memory must stay below, in bytes.
const maxMemory = 1 << 31

var le = binary.LittleEndian

// frame is the part of the guest's memory that describes one call. Guest and sibling can both change it whenever they
// run, and the guest's memory can move. So each use reads and checks it again.
type frame struct {
	guest   api.Memory
	at      uint32
	sibling *sibling
	seen    uint32 // the largest size that the sibling's memory has had during this call
}

func (f *frame) parts() (head, globals []byte, err error) {
	head, ok := f.guest.Read(f.at, FrameSize)
	if !ok {
		return nil, nil, errors.New("the frame of an inner module is out of bounds")
	}
	globals, ok = f.guest.Read(le.Uint32(head[globalsAt:]), le.Uint32(head[globalsSize:]))
	if !ok || len(globals) != 8*len(f.sibling.globals) {
		return nil, nil, errors.New("the globals of an inner module are out of bounds, or their number is wrong")
	}
	return head, globals, nil
}

// load gives the sibling the state that the frame names, and reads the slots. It must succeed each time before the
// sibling's code runs or goes on after the guest's.
func (f *frame) load(slots []uint64) error {
	head, globals, err := f.parts()
	if err != nil {
		return err
	}
	size := le.Uint32(head[memorySize:])
	// Compiled code does not check an address again after a call. With a smaller memory it would leave the sandbox.
	if size < f.seen {
		return errors.New("the memory of an inner module has shrunk during a call")
	}
	memory, ok := f.guest.Read(le.Uint32(head[memoryAt:]), size)
	if !ok || size%rewrite.PageSize != 0 || size >= maxMemory {
		return errors.New("the memory of an inner module must be in bounds, in whole pages, and below 2 GiB")
	}
	f.seen = size
	for i, g := range f.sibling.globals {
		g.Set(ofType(g.Type(), le.Uint64(globals[8*i:])))
	}
	for i := range slots {
		slots[i] = le.Uint64(head[slotsAt+8*i:])
	}
	return f.sibling.use(memory)
}

// ofType clears the bits that a type does not have, because the engine may rely on that.
func ofType(t api.ValueType, v uint64) uint64 {
	if t == api.ValueTypeI32 || t == api.ValueTypeF32 {
		return uint64(uint32(v))
	}
	return v
}

// store writes the sibling's globals and the slots to the guest's memory.
func (f *frame) store(slots []uint64) error {
	head, globals, err := f.parts()
	if err != nil {
		return err
	}
	for i, g := range f.sibling.globals {
		le.PutUint64(globals[8*i:], ofType(g.Type(), g.Get()))
	}
	for i, v := range slots {
		le.PutUint64(head[slotsAt+8*i:], v)
	}
	return nil
}

// storeText is store with a text in the slots. It ends with a zero byte.
func (f *frame) storeText(text string) error {
	var padded [8 * rewrite.InnerSlots]byte
	copy(padded[:len(padded)-1], text)
	var slots [rewrite.InnerSlots]uint64
	for i := range slots {
		slots[i] = le.Uint64(padded[8*i:])
	}
	return f.store(slots[:])
}
