//go:build unix

package space

import (
	"golang.org/x/sys/unix"

	"github.com/guesthand/guesthand/host/internal/base/sysmem"
)

// New reserves address space for maximum bytes. The system provides zeroed pages when they are first touched.
// For a fresh instance with a 1 MiB stack that costs a tenth of clearing Go memory. Growing copies nothing, and
// the garbage collector never sees the memory.
func New(maximum uint64, onHeap bool) Space {
	if onHeap || maximum == 0 || !sysmem.MayReserve(maximum) {
		return &heap{maximum: maximum}
	}
	b, err := unix.Mmap(-1, 0, int(maximum), unix.PROT_NONE, unix.MAP_PRIVATE|unix.MAP_ANON)
	if err != nil {
		return &heap{maximum: maximum} // no address space left: the heap is slower but works
	}
	return &mapped{b: b}
}

type mapped struct {
	b      []byte
	usable uint64
}

func (m *mapped) Resize(size uint64) []byte {
	if size > m.usable {
		if err := unix.Mprotect(m.b[m.usable:size], unix.PROT_READ|unix.PROT_WRITE); err != nil {
			return nil
		}
		m.usable = size
	}
	return m.b[:size:size]
}

func (m *mapped) Free() {
	// Munmap fails only for an address that is not mapped.
	_ = unix.Munmap(m.b)
}
