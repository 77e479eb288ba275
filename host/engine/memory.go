package engine

import (
	"fmt"
	"sync"

	"github.com/tetratelabs/wazero/experimental"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/engine/internal/peek"
	"github.com/guesthand/guesthand/host/engine/internal/space"
	"github.com/guesthand/guesthand/host/engine/rewrite"
)

const pageSize = rewrite.PageSize

// linearMemory provides the memory of one instance. It refuses to grow over the handler's limit and remembers
// that. Without it the host could not tell that memory was the cause of a trap, because the guest only sees a
// -1.
//
// An instance is never closed while a call runs on it, with one exception: a runtime with close-on-context-done
// may mark it closed. The calling goroutine then frees the memory.
type linearMemory struct {
	// mu guards the sizes during a run, because requests reserve memory from their own goroutines.
	mu      sync.Mutex
	limit   uint64 // bytes
	size    uint64
	beside  uint64 // what the host holds for the guest outside this memory; it counts against limit
	files   uint64 // the part of beside that is in /tmp
	inner   uint64 // the part of beside that inner modules take
	onHeap  bool
	refused bool
	// reserved is this instance's part of the engine's budget. It grows when a message needs more. If the budget has
	// no more, starved is true. engine is nil while the instance starts.
	engine   *Engine
	reserved uint64
	starved  bool
	wanted   uint64 // the highest cost that the run asked for, granted or not
	bodies   uint64 // of the run's calls and their answers
	shared   uint64 // the size of the image that the memory is mapped from
	copied   uint64 // how much of that the last run changed, in steps of copiedStep, plus the mirror
	// fixed, if not 0, is the size that the next Reallocate returns, whatever it is asked for.
	fixed uint64
	space space.Space // made by Allocate, unless it is already set
}

// Allocate implements experimental.MemoryAllocator.
func (l *linearMemory) Allocate(_, most uint64) experimental.LinearMemory {
	if l.space == nil {
		l.space = space.New(min(most, l.limit), l.onHeap)
	}
	return l
}

// Reallocate implements experimental.LinearMemory.
func (l *linearMemory) Reallocate(size uint64) []byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.fixed != 0 {
		l.size = l.fixed
		return l.space.Resize(l.fixed)
	}
	if size <= l.limit && l.beside <= l.limit-size {
		if !l.reserve(l.cost(size)) {
			l.starved = true
			return nil
		}
		if b := l.space.Resize(size); b != nil {
			l.size = size
			return b
		}
		if l.engine != nil { // the system has refused, which is not the handler's fault
			l.starved = true
			return nil
		}
	}
	l.refused = true
	return nil
}

// begin precedes a run.
func (l *linearMemory) begin(e *Engine) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.refused, l.starved, l.engine = false, false, e
}

// cost returns how much of the host's memory the instance takes at the given size.
func (l *linearMemory) cost(size uint64) uint64 {
	return ownCost + l.copied + l.beside + l.bodies + size - min(size, l.shared)
}

// reserve reserves need bytes of the budget in all. It reports whether there was enough.
// The caller holds mu.
func (l *linearMemory) reserve(need uint64) bool {
	l.wanted = max(l.wanted, need)
	if l.engine != nil && need > l.reserved {
		if !l.engine.grow(need-l.reserved, l.reserved) {
			return false
		}
		l.reserved = need
	}
	return true
}

// found reserves memory that the run has taken already. It reports whether there was enough.
func (l *linearMemory) found(unasked uint64) bool {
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

// Claim sets how much the host holds for the guest outside its memory. That counts against the same limit. If
// the limit would be exceeded, the previous claim stands and Claim returns false.
func (l *linearMemory) Claim(total uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.claim(total + l.files + l.inner)
}

// holdFiles is Claim for the size of /tmp.
func (l *linearMemory) holdFiles(size uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.claim(l.beside - l.files + size) {
		return false
	}
	l.files = size
	return true
}

func (l *linearMemory) claim(total uint64) bool {
	if total > l.beside && (total > l.limit || total > l.limit-min(l.size, l.limit)) {
		l.refused = true
		return false
	}
	if total > l.beside && !l.reserve(l.cost(l.size)+total-l.beside) {
		l.starved = true
		return false
	}
	l.beside = total
	return true
}

// Refuse implements extismmem.Guest.
func (l *linearMemory) Refuse() { l.refused = true }

// Free implements experimental.LinearMemory. It may be called twice, because wazero does not free the memory of
// an instance whose start section failed. The owner of the instance then does.
func (l *linearMemory) Free() {
	if l.space != nil {
		l.space.Free()
		l.space = nil
	}
}

const (
	// stackPerCall is how much stack each call of Config.CallDepth may use on average, in bytes. wazero keeps
	// the stack on the Go heap, outside the handler's memory, and itself stops only at 100 MB.
	stackPerCall = 2 << 10
	// keptStack is the size up to which a stack is always allowed, and may stay with an idle instance.
	keptStack = 1 << 20
)

// checkStack ends a run whose calls use too much stack. It cannot check a start section: wazero calls that
// itself, with a function that is not known here.
func (c *Call) checkStack() {
	c.siblings().Measure((*innerRun)(c))
	depth := c.run.m.cfg.CallDepth
	if c.run.function != nil && peek.StackSize(c.run.function) > max(keptStack, depth*stackPerCall) {
		c.abort(abi.Limit, fmt.Sprintf("call depth of %d exceeded, at %s a call", depth, sizeText(stackPerCall)))
	}
}
