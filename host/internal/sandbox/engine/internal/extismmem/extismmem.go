// Package extismmem manages the blocks of memory through which an Extism plug-in and the host exchange bytes.
package extismmem

import (
	"encoding/binary"
	"math/bits"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/space"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

const pageSize = rewrite.PageSize

// Guest is the plug-in's own memory, which enforces the limit for both memories.
type Guest interface {
	// Claim sets how many bytes count against the limit besides the guest's own. It reports whether they fit.
	Claim(total uint64) bool
	// Refuse records that the plug-in did not get memory that it asked for.
	Refuse()
}

// Memory is the memory that an Extism plug-in shares with the host. It consists of blocks of bytes, among
// them the input and the output, and both sides address a block by its offset. It is separate from the
// plug-in's own memory but counts against the same limit. The description of the blocks is out of the guest's
// reach, so the guest cannot damage it.
//
// Offset 0 means no block. A block lives until it is freed or the next message begins.
type Memory struct {
	guest Guest
	limit uint64 // of both memories, bytes
	// Reserved is what the kernel counts against the limit in addition to the blocks, in bytes. Reserve and Reset
	// pass it on to the guest.
	Reserved uint64

	space space.Space // made for the first block
	bytes []byte      // whole pages for the blocks; may be larger than needed, if an earlier message needed more
	end   uint64      // the offset of the next new block; 0 before the first one

	blocks []block // in the order of their offsets
	// free lists freed blocks by size class; large lists freed blocks of more than a page.
	free  [classes][]uint32
	large []uint32
}

// New returns a memory without blocks.
func New(guest Guest, limit uint64) Memory { return Memory{guest: guest, limit: limit} }

// Blank reports whether no block was made since the last Reset.
func (e *Memory) Blank() bool { return len(e.blocks) == 0 }

// Bytes returns all pages that are kept for blocks.
func (e *Memory) Bytes() []byte { return e.bytes }

type block struct {
	at, size uint64 // size is the space that the block has
	used     uint64 // the size that was asked for
	freed    bool
}

const (
	// base is the offset of the first block. Nothing is stored before it.
	base = 64
	// blockCost counts against the limit for each block: its description, in slices that double when they grow.
	blockCost = 96
	// classes is the number of size classes: four for each doubling, from 16 bytes to a page.
	classes = 4*(16-4) + 1
	// keep is how much memory is cleared and kept for the next message. If there is more, all of it is
	// released.
	keep = 1 << 20
)

// sizeClass returns the size of a block that holds n bytes, and its size class. Blocks of more than a page
// have class -1 and take whole pages. At most a quarter of a block is wasted.
func sizeClass(n uint64) (size uint64, class int) {
	switch {
	case n <= 16:
		return 16, 0
	case n > pageSize:
		return wholePages(n), -1
	}
	order := bits.Len64(n - 1) // 2^(order-1) < n <= 2^order
	step := uint64(1) << (order - 3)
	size = (n + step - 1) / step * step
	return size, 4*(order-5) + int((size-1)>>(order-3)&3) + 1
}

// claimed is what counts against the limit for the given number of bytes and blocks.
func (e *Memory) claimed(size uint64, blocks int) uint64 {
	return size + blockCost*uint64(blocks) + e.Reserved
}

// Alloc returns the offset of a new block of n bytes. It returns 0 if n is 0 or the limit is reached.
func (e *Memory) Alloc(n uint64) uint64 {
	if n == 0 {
		return 0
	}
	if n > e.limit {
		e.guest.Refuse()
		return 0
	}
	size, class := sizeClass(n)
	if i, ok := e.reuse(size, class); ok {
		b := &e.blocks[i]
		b.used, b.freed = n, false
		return b.at
	}
	at := max(e.end, base)
	if !e.grow(at+size, len(e.blocks)+1) {
		return 0
	}
	e.end = at + size
	e.blocks = append(e.blocks, block{at: at, size: size, used: n})
	return at
}

// reuse takes a freed block with enough space: one of the same class, or the smallest large block that fits.
func (e *Memory) reuse(size uint64, class int) (index uint32, ok bool) {
	list, at := &e.large, -1
	if class >= 0 {
		list = &e.free[class]
		at = len(*list) - 1
	} else {
		for i, candidate := range *list {
			have := e.blocks[candidate].size
			if have >= size && (at < 0 || have < e.blocks[(*list)[at]].size) {
				at = i
			}
		}
	}
	if at < 0 {
		return 0, false
	}
	index = (*list)[at]
	last := len(*list) - 1
	(*list)[at] = (*list)[last]
	*list = (*list)[:last]
	return index, true
}

// Reserve changes how much the kernel counts against the limit in addition to the blocks. It returns false, and
// changes nothing, if the limit is reached.
func (e *Memory) Reserve(change int) bool {
	reserved := e.Reserved
	e.Reserved = uint64(int64(reserved) + int64(change))
	if !e.guest.Claim(e.claimed(e.Size(), len(e.blocks))) {
		e.Reserved = reserved
		return false
	}
	return true
}

// Size is the memory that the blocks take, in whole pages.
func (e *Memory) Size() uint64 { return wholePages(e.end) }

func wholePages(n uint64) uint64 { return (n + pageSize - 1) / pageSize * pageSize }

// grow makes room up to the offset end and for the given number of blocks. It returns false if the limit is
// reached.
func (e *Memory) grow(end uint64, blocks int) bool {
	size := wholePages(end)
	if !e.guest.Claim(e.claimed(size, blocks)) {
		return false
	}
	if size <= uint64(len(e.bytes)) {
		return true
	}
	if e.space == nil {
		e.space = space.New(e.limit, false)
	}
	grown := e.space.Resize(size)
	if grown == nil {
		e.guest.Refuse()
		return false
	}
	e.bytes = grown
	return true
}

// find returns the index of the block in use that begins at the offset.
func (e *Memory) find(at uint64) (index int, ok bool) {
	low, high := 0, len(e.blocks)
	for low < high {
		if mid := (low + high) / 2; e.blocks[mid].at < at {
			low = mid + 1
		} else {
			high = mid
		}
	}
	if low == len(e.blocks) || e.blocks[low].at != at || e.blocks[low].freed {
		return 0, false
	}
	return low, true
}

// Release frees a block. It ignores offsets that are not a block in use.
func (e *Memory) Release(at uint64) {
	i, ok := e.find(at)
	if !ok {
		return
	}
	b := &e.blocks[i]
	b.freed = true
	if _, class := sizeClass(b.size); class >= 0 {
		e.free[class] = append(e.free[class], uint32(i))
	} else {
		e.large = append(e.large, uint32(i))
	}
}

// Length returns the size that was asked for when the block was made, or 0 if there is no such block.
func (e *Memory) Length(at uint64) uint64 {
	if i, ok := e.find(at); ok {
		return e.blocks[i].used
	}
	return 0
}

// Block returns the bytes of a block, or nothing if there is no such block. A later call may move the bytes.
func (e *Memory) Block(at uint64) []byte {
	if i, ok := e.find(at); ok {
		return e.bytes[at:][:e.blocks[i].used]
	}
	return nil
}

// Slice returns any range within the blocks. Bytes after the last block are out of reach, because Reset does
// not clear them.
func (e *Memory) Slice(at, n uint64) ([]byte, bool) {
	if at < base || at > e.end || n > e.end-at {
		return nil, false
	}
	return e.bytes[at:][:n], true
}

// Put stores bytes in a new block. It returns false if the limit is reached. For no bytes it returns offset 0
// and true.
func (e *Memory) Put(b []byte) (at uint64, ok bool) {
	if len(b) == 0 {
		return 0, true
	}
	if at = e.Alloc(uint64(len(b))); at == 0 {
		return 0, false
	}
	copy(e.bytes[at:], b)
	return at, true
}

// Load64 reads eight bytes. It returns false outside the blocks.
func (e *Memory) Load64(at uint64) (uint64, bool) {
	b, ok := e.Slice(at, 8)
	if !ok {
		return 0, false
	}
	return binary.LittleEndian.Uint64(b), true
}

// Store64 writes eight bytes. It returns false outside the blocks.
func (e *Memory) Store64(at, v uint64) bool {
	b, ok := e.Slice(at, 8)
	if ok {
		binary.LittleEndian.PutUint64(b, v)
	}
	return ok
}

// Reset removes every block and clears the bytes, so that the next message reads zeros.
func (e *Memory) Reset() {
	if len(e.blocks)*blockCost > keep || len(e.bytes) > keep {
		e.Drop()
		return
	}
	clear(e.bytes[:e.end])
	e.end = 0
	e.blocks = e.blocks[:0]
	for i := range e.free {
		e.free[i] = e.free[i][:0]
	}
	e.large = e.large[:0]
	e.guest.Claim(e.claimed(0, 0))
}

// Drop releases the memory.
func (e *Memory) Drop() {
	if e.space != nil {
		e.space.Free()
	}
	*e = Memory{guest: e.guest, limit: e.limit, Reserved: e.Reserved}
	e.guest.Claim(e.Reserved)
}
