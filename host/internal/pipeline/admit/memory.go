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
	// guessedSize is the default limit of a payload.
	guessedSize = 8 << 20
	// sizeMemory is after about how many messages a queue's estimate of their size has fallen by half.
	sizeMemory = 64
	// A queue may hold up to freeFactor times the memory that is left free. So one queue gets three quarters, several queues
	// get equal parts, and some memory stays free for a queue that has held nothing so far.
	freeFactor = 3
	// minShare is what a queue of small messages may hold in any case, so that large messages elsewhere do not stop it.
	minShare = 256 << 10
	// askedFor is how long the memory for a request stays reserved. A request that takes longer has probably found its queue empty.
	// The first requests wait less, or a host with many empty queues would be slow to start.
	askedFor      = 500 * time.Millisecond
	firstAskedFor = 100 * time.Millisecond
	// A fair queue asks its main queue for one of directParts of its room, because it fetches from subqueues at the same time.
	directParts = 4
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
	by    *share
	bytes int64
	until time.Time
}

// NewMemory returns a Memory of size bytes.
func NewMemory(size int64) *Memory {
	return &Memory{size: size, asked: map[*request]struct{}{}, held: map[*Message]context.CancelFunc{}}
}

// Count adds bytes that the host holds for a message after its settlement. A negative number gives them back.
func (mem *Memory) Count(bytes int64) { mem.used.Add(bytes) }

// heldBound bounds the payloads of the messages that all rules hold together, and the payloads that one fair queue prefetches.
func (mem *Memory) heldBound() int64 { return min(maxHeldBytes, mem.size/4) }

// guess returns the size to assume for the first message of a queue or a subqueue.
func (mem *Memory) guess() int64 { return min(guessedSize, mem.size/4) }

// freeFor returns the bytes that are neither used, nor reserved by other queues. The caller holds mu.
func (mem *Memory) freeFor(s *share) int64 {
	free := mem.size - mem.used.Load()
	for r := range mem.asked {
		if time.Now().After(r.until) {
			delete(mem.asked, r)
		} else if r.by != s {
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

	// If memory is short, a fair queue's main queue and its subqueues take turns. The Memory's lock guards these fields.
	awaited   int64 // the size of the message for which a subqueue waits, whose customer has none here
	mainWaits bool  // the last request to the main queue found no memory
	mainsTurn bool  // a subqueue has taken memory that the main queue waited for
}

func (s *share) add(bytes int64) {
	s.own.Add(bytes)
	s.used.Add(bytes)
}

// received counts a batch of messages.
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
	s.usual.Store(estimate(s.usual.Load(), ms))
}

// estimate returns the size to expect after a batch of messages, which is not empty. It rises at once and falls slowly.
func estimate(earlier int64, ms []*Message) int64 {
	var total int64
	for _, m := range ms {
		total += m.bytes
	}
	n := int64(len(ms))
	return max(total/n, earlier*sizeMemory/(sizeMemory+n))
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

// fit returns how many messages of a size the queue may receive, beside planned bytes that it also asks for. The caller holds mu.
func (s *share) fit(size, planned int64) int64 {
	own := s.own.Load() + planned
	free := s.freeFor(s) - planned
	n := max(0, (freeFactor*free-own)/((freeFactor+1)*size))
	switch {
	case size <= smallPayload:
		return max(n, (minShare-own)/size)
	case own <= s.size/8 && free > 0: // a message larger than the memory goes ahead, and then nothing is free for other large ones
		return max(n, 1)
	case own <= s.size/2 && size > s.size/8 && free > size: // one large message must not stop its queue
		return max(n, 1)
	}
	return n
}

// reserve hides bytes from other queues, until answered is called or the time is over. The caller holds mu.
func (s *share) reserve(bytes int64, wait time.Duration) (answered func()) {
	if bytes <= minShare {
		return func() {}
	}
	r := &request{by: s, bytes: bytes, until: time.Now().Add(wait)}
	s.asked[r] = struct{}{}
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.asked, r)
	}
}

// ask returns how many of want messages fit, which may be none. It uses only one of so many parts of the room that is left. The
// caller must call answered once it has given the messages that came to the room.
func (s *share) ask(want int, parts int64) (n int, answered func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	spared := s.awaited
	if s.mainsTurn {
		spared = 0
	}
	switch size := s.usual.Load(); {
	case size == 0:
		n = int(min(1, s.fit(s.guess(), spared)))
		answered = s.reserve(int64(n)*s.guess(), firstAskedFor)
	case size <= smallPayload:
		n = int(min(int64(want), s.fit(size, spared)))
		answered = func() {}
	default:
		n = int(min(int64(want), (s.fit(size, spared)+parts-1)/parts))
		answered = s.reserve(int64(n)*size, askedFor)
	}
	s.mainWaits = n == 0
	s.mainsTurn = s.mainsTurn && s.mainWaits
	return n, answered
}

// fitFromSubqueue is fit for a subqueue. served says whether its customer has messages here. Large messages leave room to receive
// from the main queue, except for the one that a customer without messages gets in its turn. The caller holds mu.
func (s *share) fitFromSubqueue(size, planned int64, served bool) int64 {
	n := s.fit(size, planned)
	switch {
	case size > smallPayload && s.own.Load()+planned >= size && (n > 1 || served || s.mainsTurn):
		n = max(0, n-1)
	case n == 1:
		s.mainsTurn = s.mainWaits
	}
	if n == 0 && !served && s.awaited == 0 {
		s.awaited = size
	}
	return n
}

// isFull reports whether the queue has no memory for another message.
func (s *share) isFull() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.fit(max(messageCost, s.usual.Load()), 0) == 0
}

// Ask returns how many of want messages the queue has memory for. The caller must call answered when it has added the messages that
// came. If there is no memory, Ask waits for a moment and returns 0. Only one goroutine may call it.
func (r *Room) Ask(ctx context.Context, want int) (n int, answered func()) {
	s := &r.memory
	parts := int64(1)
	if r.fair != nil {
		parts = directParts
	}
	n, answered = s.ask(want, parts)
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
