package engine

import (
	"sync"

	"github.com/tetratelabs/wazero/experimental"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/space"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

const pageSize = rewrite.PageSize

// linearMemory provides the memory of one instance. It refuses to grow beyond the handler's limit, and remembers that it
// has refused. Otherwise the host could not tell that memory was the cause of a trap, because the guest only sees a -1.
//
// An instance is never closed while a call runs on it, with one exception: a runtime with close-on-context-done
// may mark the instance as closed. The calling goroutine then frees the memory.
type linearMemory struct {
	space  space.Space // made by Allocate, unless the instance comes from a snapshot
	onHeap bool
	// forcedSize, if not 0, is the size that Reallocate returns, whatever size it is asked for.
	forcedSize uint64

	// mu guards the fields below during a run, because open calls reserve memory from their own goroutines.
	mu sync.Mutex

	// These sizes, in bytes, count against the handler's limit.
	limit     uint64
	size      uint64 // of the guest's memory
	external  uint64 // what the host holds for the guest outside the guest's memory
	files     uint64 // the part of external that is in /tmp
	inner     uint64 // the part of external that inner modules take
	overLimit bool   // the run has asked for more than the limit

	// These sizes, in bytes, count against the engine's budget.
	gate     *memoryGate // nil while the instance starts, when its reservation does not grow
	reserved uint64      // the instance's part of the budget; it grows when a message needs more
	peak     uint64      // the highest cost that the run has asked for, whether or not it was granted
	bodies   uint64      // the bodies of the run's calls and of their answers
	shared   uint64      // the size of the image that the memory is mapped from
	copied   uint64      // the instance's private copies of the image's pages, rounded down to a multiple of copiedStep
	hostFull bool        // the run has asked for memory that the host does not have
}

// Allocate implements experimental.MemoryAllocator.
func (l *linearMemory) Allocate(_, maximum uint64) experimental.LinearMemory {
	if l.space == nil {
		l.space = space.New(min(maximum, l.limit), l.onHeap)
	}
	return l
}

// Reallocate implements experimental.LinearMemory.
func (l *linearMemory) Reallocate(size uint64) []byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.forcedSize != 0 {
		l.size = l.forcedSize
		return l.space.Resize(l.forcedSize)
	}
	if size <= l.limit && l.external <= l.limit-size {
		if !l.reserve(l.cost(size)) {
			l.hostFull = true
			return nil
		}
		if b := l.space.Resize(size); b != nil {
			l.size = size
			return b
		}
		if l.gate != nil { // the system has refused, which is not the handler's fault
			l.hostFull = true
			return nil
		}
	}
	l.overLimit = true
	return nil
}

// beginRun forgets the refusals of the previous run. From now on, growing needs room in the budget.
func (l *linearMemory) beginRun(gate *memoryGate) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.overLimit = false
	l.hostFull = false
	l.gate = gate
}

// cost returns how much of the host's memory the instance takes at the given size.
func (l *linearMemory) cost(size uint64) uint64 {
	return baseCost + l.copied + l.external + l.bodies + size - min(size, l.shared)
}

// reserve raises the instance's reservation to need bytes. It reports whether there was enough.
// The caller holds mu.
func (l *linearMemory) reserve(need uint64) bool {
	l.peak = max(l.peak, need)
	if l.gate != nil && need > l.reserved {
		if !l.gate.grow(need-l.reserved, l.reserved) {
			return false
		}
		l.reserved = need
	}
	return true
}

// reserveImplicit reserves memory that the run has already taken without asking. It reports whether there was enough.
func (l *linearMemory) reserveImplicit(unasked uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if unasked <= l.copied {
		return true
	}
	l.copied = unasked
	return l.reserve(l.cost(l.size))
}

// holdBody reserves memory for the body of a call or an answer. It reports whether there was enough.
func (l *linearMemory) holdBody(size uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.reserve(l.cost(l.size) + size) {
		return false
	}
	l.bodies += size
	return true
}

// dropBody lets the run use the memory of a body for something else.
func (l *linearMemory) dropBody(size uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.bodies -= size
}

// Claim sets how much the Extism kernel holds outside the guest's memory. That counts against the handler's limit. If
// the limit would be exceeded, the previous claim stands and Claim returns false.
func (l *linearMemory) Claim(total uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.claim(total + l.files + l.inner)
}

// holdFiles sets the size of /tmp, under the same rules as Claim.
func (l *linearMemory) holdFiles(size uint64) bool { return l.hold(&l.files, size) }

// holdInner sets how much of the host's heap the inner modules take, under the same rules as Claim.
func (l *linearMemory) holdInner(size uint64) bool { return l.hold(&l.inner, size) }

func (l *linearMemory) hold(part *uint64, size uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.claim(l.external - *part + size) {
		return false
	}
	*part = size
	return true
}

// claim sets external to total, if the limit and the budget allow that. The caller holds mu.
func (l *linearMemory) claim(total uint64) bool {
	if total > l.external && (total > l.limit || total > l.limit-min(l.size, l.limit)) {
		l.overLimit = true
		return false
	}
	if total > l.external && !l.reserve(l.cost(l.size)+total-l.external) {
		l.hostFull = true
		return false
	}
	l.external = total
	return true
}

// Refuse implements extismmem.Guest.
func (l *linearMemory) Refuse() { l.overLimit = true }

// Free implements experimental.LinearMemory. It may be called twice, because wazero does not free the memory of
// an instance whose start section failed. The instance's Close method then frees it.
func (l *linearMemory) Free() {
	if l.space != nil {
		l.space.Free()
		l.space = nil
	}
}
