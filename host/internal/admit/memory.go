package admit

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/bytesize"
	"github.com/guesthand/guesthand/host/internal/base/clock"
)

// A message counts against the host's Memory from its receipt until the broker has answered its settlement. Its size is not known
// before it arrives, so a queue asks for as many messages as would fit if they were like its latest ones.

const (
	// messageCost is what the host and the driver need for a message beside its contents, in bytes.
	messageCost = 1 << 10
	// guessedSize is the size that is assumed for the first message of a queue.
	guessedSize = 8 << 20
	// sizeMemory is after about how many messages a queue's estimate of their size has fallen by half.
	sizeMemory = 64
	// A queue may hold up to freeFactor times the memory that is left free. So one queue gets three quarters, several queues
	// get equal parts, and some memory stays free for a queue that has held nothing so far.
	freeFactor = 3
	// leastShare is what a queue of small messages may hold in any case, so that large messages elsewhere do not stop it.
	leastShare = 256 << 10
	// askedFor is how long the memory for a request stays reserved. A request that takes longer has probably found its queue empty.
	askedFor = 500 * time.Millisecond
	// memoryTick is how often a queue without memory looks again.
	memoryTick = 10 * time.Millisecond
	// warnAfter is how long slots must be idle for lack of memory before the host logs that.
	warnAfter = 10 * time.Second
)

// Memory bounds the bytes that one host holds for messages. Its methods may be called concurrently.
type Memory struct {
	size int64
	used atomic.Int64

	mu    sync.Mutex
	asked map[*request]struct{}           // the open requests for large messages
	held  map[*Message]context.CancelFunc // the large messages that rules hold; the function makes the room put a message back
}

// request reserves memory for messages that may be on their way.
type request struct {
	bytes int64
	until time.Time
}

// NewMemory returns a Memory of size bytes.
func NewMemory(size int64) *Memory {
	return &Memory{size: size, asked: map[*request]struct{}{}, held: map[*Message]context.CancelFunc{}}
}

// Count adds bytes that the host holds for a message after its settlement. A negative number gives them back.
func (mem *Memory) Count(bytes int64) { mem.used.Add(bytes) }

// heldBound bounds the payloads of the messages that all rules hold together, and of those that one fair queue prefetches.
func (mem *Memory) heldBound() int64 { return min(maxHeldBytes, mem.size/4) }

// free returns the bytes that are neither used nor reserved. The caller holds mu.
func (mem *Memory) free() int64 {
	free := mem.size - mem.used.Load()
	for r := range mem.asked {
		if time.Now().After(r.until) {
			delete(mem.asked, r)
		} else {
			free -= r.bytes
		}
	}
	return free
}

// mayEvict lets evict call putBack for a held message, until the returned function is called.
func (mem *Memory) mayEvict(m *Message, putBack context.CancelFunc) (forget func()) {
	if m.bytes <= smallPayload { // putting it back would cost its handler a pause, and gain little
		return func() {}
	}
	mem.mu.Lock()
	defer mem.mu.Unlock()
	mem.held[m] = putBack
	return func() {
		mem.mu.Lock()
		defer mem.mu.Unlock()
		delete(mem.held, m)
	}
}

// evict ends the wait of all large messages that rules hold.
func (mem *Memory) evict() {
	mem.mu.Lock()
	defer mem.mu.Unlock()
	for _, putBack := range mem.held {
		putBack()
	}
}

// share is the part of the host's Memory that one queue holds.
type share struct {
	*Memory
	own     atomic.Int64
	results atomic.Int64 // the part of own that runs have added
	usual   atomic.Int64 // the estimated size of the next messages; 0 until one has arrived
	starved time.Time    // since when the receiver has idle slots and no memory; only Room.Ask uses it
}

func (s *share) add(bytes int64) {
	s.own.Add(bytes)
	s.used.Add(bytes)
}

// received counts a batch of messages. The estimate rises at once and falls slowly.
func (s *share) received(ms []*Message) {
	if len(ms) == 0 {
		return
	}
	var total int64
	for _, m := range ms {
		m.bytes = sizeOf(m.Delivery)
		total += m.bytes
	}
	s.add(total)
	n := int64(len(ms))
	s.usual.Store(max(total/n, s.usual.Load()*sizeMemory/(sizeMemory+n)))
}

func sizeOf(d *drivers.Delivery) int64 {
	size := messageCost + len(d.Payload) + len(d.Carry.State)
	for _, values := range d.Headers {
		for _, v := range values {
			size += len(v)
		}
	}
	return int64(size)
}

// left gives back the memory of a message.
func (s *share) left(m *Message) {
	s.add(-m.bytes - m.resultBytes)
	if m.resultBytes > 0 {
		s.results.Add(-m.resultBytes)
	}
	m.bytes = 0
	m.resultBytes = 0
}

// ask returns how many of want messages fit, which may be none. The caller must call answered once it has given the messages that
// came to the room.
func (s *share) ask(want int) (n int, answered func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	size := s.usual.Load()
	if size == 0 {
		size = guessedSize
		want = 1
	}
	own := s.own.Load()
	free := s.free()
	fit := (freeFactor*free - own) / ((freeFactor + 1) * size)
	switch {
	case size <= smallPayload:
		return int(min(int64(want), max(0, fit, (leastShare-own)/size))), func() {}
	case own <= leastShare && free > 0: // a message larger than the memory goes ahead, and then nothing is free for other large ones
		fit = max(fit, 1)
	case fit <= 0:
		return 0, func() {}
	}
	n = int(min(int64(want), fit))
	r := &request{bytes: int64(n) * size, until: time.Now().Add(askedFor)}
	s.asked[r] = struct{}{}
	return n, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.asked, r)
	}
}

// Ask returns how many of want messages the queue has memory for. The caller must call answered when it has added the messages that
// came. If there is no memory, Ask waits for a moment and returns 0. Only one goroutine may call it.
func (r *Room) Ask(ctx context.Context, want int) (n int, answered func()) {
	s := &r.memory
	n, answered = s.ask(want)
	switch {
	case n > 0 || !r.hasIdleSlot():
		s.starved = time.Time{}
	case s.starved.IsZero():
		s.starved = time.Now()
	case time.Since(s.starved) > warnAfter:
		r.o.Warn("memory", "slots are idle, because messages fill their part of the host's memory; raise memory to run more at a time",
			"part", bytesize.Text(uint64(s.size)))
	}
	if !s.starved.IsZero() {
		s.evict()
	}
	if n == 0 {
		clock.Sleep(ctx, memoryTick)
	}
	return n, answered
}

func (r *Room) hasIdleSlot() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.idle > len(r.backlog)
}

// KeepResult counts the bytes that a run has added to its message, until the message leaves. If the memory is full, KeepResult first
// waits for the settlements of the queue's earlier results. The caller must hand over the message's settlement next.
func (r *Room) KeepResult(m *Message, bytes int) {
	if bytes <= messageCost {
		return
	}
	s := &r.memory
	for s.used.Load() > s.size && s.results.Load() > 0 {
		time.Sleep(memoryTick) // each settlement ends in a bounded time, also while the queue stops
	}
	m.resultBytes = int64(bytes)
	s.results.Add(m.resultBytes)
	s.add(m.resultBytes)
}
