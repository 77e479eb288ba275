// Package space provides bytes that grow up to a maximum, for the memories of guests.
package space

import "github.com/guesthand/guesthand/host/internal/base/sysmem"

// Space holds the bytes of a memory.
type Space interface {
	// Resize returns the memory with the given size, which is at most the space's maximum. It returns nil if
	// the system has no more memory. Bytes beyond the previous size are zero.
	Resize(size uint64) []byte
	Free()
}

// heap is memory on the Go heap. It at least doubles when it grows, so that a guest that grows page by
// page does not copy its memory each time.
type heap struct {
	maximum uint64
	b       []byte
}

// smallHeap is the size up to which a memory may take from the heap's reserve, so that one small run always goes on.
const smallHeap = sysmem.HeapReserve / 4

func (h *heap) Resize(size uint64) []byte {
	if size > uint64(cap(h.b)) {
		room := min(h.maximum, max(size, 2*uint64(cap(h.b))))
		if room > smallHeap && !sysmem.MayReserve(room) { // Go would end the process
			return nil
		}
		b := make([]byte, size, room)
		copy(b, h.b)
		h.b = b
	}
	h.b = h.b[:size]
	return h.b
}

func (h *heap) Free() { h.b = nil }
