package admit

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
)

// The broker delivers messages in the order of their priority levels. This file preserves that order wherever messages
// wait again in the host: in the backlog, in a fair queue, and at a job's gate. Each level has its own count of held
// messages, and its own schedule for put-back messages.

const (
	// levelMemory is for how long a priority level counts as waiting after one of its messages had to wait.
	levelMemory = time.Minute
	// headStart is how much longer than the next lower priority level a message may wait for its job's rate, and so how
	// much earlier it can reserve a start. headStart is longer than the shortest delay of a put-back.
	headStart = 3 * time.Second
)

// insertByPriority adds a message to the backlog, ahead of messages with a lower priority. No message is overtaken more
// than drivers.MaxAhead times. The caller holds r.mu.
func (r *Room) insertByPriority(m *Message) {
	at := len(r.backlog)
	for ; at > 0; at-- {
		other := r.backlog[at-1]
		if other.level <= m.level || other.overtaken >= drivers.MaxAhead || other.woken || other.alone || other.Held {
			break
		}
		other.overtaken++
	}
	r.backlog = slices.Insert(r.backlog, at, m)
}

// mayPeek reports whether the queue should receive one message although its read-ahead is full. If runs have become
// much longer, an urgent message at the broker would otherwise wait for the whole backlog. At least two messages must
// have left the backlog since the last receive, so the backlog still shrinks. The caller holds r.mu.
func (r *Room) mayPeek() bool {
	return r.o.Priorities && r.taken >= 2 && len(r.backlog) > 0 && r.ahead.average.get() > time.Millisecond &&
		time.Since(r.backlog[0].Received) > 2*aheadWindow
}

// levelPrefixes has the first letter of a subqueue's name for each priority level. The rest of a name is hexadecimal.
var levelPrefixes = [drivers.Levels]string{drivers.High: "h", drivers.Low: "l"}

func levelOfSubqueue(name string) drivers.Level {
	for l, prefix := range levelPrefixes {
		if prefix != "" && strings.HasPrefix(name, prefix) {
			return drivers.Level(l)
		}
	}
	return drivers.Normal
}

// nextReady returns the customer that gets the next free slot, and removes the customer from f.ready. It returns nil if
// no customer is ready.
func (f *fair) nextReady() (c *customer) {
	f.levels.Take(1, func(l drivers.Level, _ int) int {
		if len(f.ready[l]) == 0 {
			return 0
		}
		c = slices.MinFunc(f.ready[l], byTurn)
		at := slices.Index(f.ready[l], c)
		f.ready[l] = slices.Delete(f.ready[l], at, at+1)
		c.ready = false
		return 1
	})
	return c
}

// gateLevel is the state of a job's gate for one priority level.
type gateLevel struct {
	standby atomic.Int64 // how many messages wait for the gate without a slot
	returns schedule     // when the put-back messages return from the broker
	waited  atomic.Int64 // when a message last had to wait, in ticks; 0 if none ever had to
	ahead   atomic.Int64 // how many rate-limited runs have started since a lower level last started a run
}

func (l *gateLevel) waits(now time.Time) bool {
	at := l.waited.Load()
	return at != 0 && clock.Ticks(now)-at < int64(levelMemory)
}

func (m *Message) gateLevel() *gateLevel { return &m.gate.levels[m.level] }

// waitingBelow returns how many of the priority levels below that of m have waiting messages of the same job.
func (m *Message) waitingBelow(now time.Time) (n int) {
	for l := m.level + 1; l < drivers.Levels; l++ {
		if m.gate.levels[l].waits(now) {
			n++
		}
	}
	return n
}

// standbyFor returns how long a message may wait for its job's gate without a slot. With a low rate, the next start
// goes to the first message that can wait long enough. So higher priority levels may wait longer, except when a level
// has already started drivers.MaxAhead runs ahead of the lower levels.
func (m *Message) standbyFor(now time.Time) time.Duration {
	below := m.waitingBelow(now)
	if below > 0 && m.gateLevel().ahead.Load() >= drivers.MaxAhead {
		return standbyWait - headStart
	}
	return standbyWait + time.Duration(below)*headStart
}

// countStart counts a rate-limited run for its priority level, so that standbyFor can give lower levels their turn.
func (m *Message) countStart() {
	if m.Handler.Rate.N == 0 {
		return
	}
	m.gateLevel().ahead.Add(1)
	for higher := range m.level {
		m.gate.levels[higher].ahead.Store(0)
	}
}

// handover passes a freed unit of a job's concurrency directly to a waiting message, chosen by priority level.
type handover struct {
	to    [drivers.Levels]chan struct{} // unbuffered; the waiting messages of each level receive from their level's channel
	mu    sync.Mutex
	turns drivers.Turns
}

// pass offers a freed unit of concurrency to the waiting messages, and reports whether a message has taken it.
func (h *handover) pass() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	taken := h.turns.Take(1, func(l drivers.Level, _ int) int {
		select {
		case h.to[l] <- struct{}{}:
			return 1
		default:
			return 0
		}
	})
	return taken > 0
}
