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

// The broker hands messages out by their priorities. This file keeps that order where they wait again: in the read-ahead,
// in a fair queue, and for a job's turn. Each level has its own lines and its own schedules of put-backs.

const (
	// levelMemory is how long a level counts as waiting after one of its messages had to.
	levelMemory = time.Minute
	// headStart is how much earlier than the next lower level a message may reserve a start under its job's rate. It is
	// longer than the shortest put-back.
	headStart = 3 * time.Second
)

// lineUp adds a message to the backlog, before lower levels. None is overtaken more than drivers.MaxAhead times. The
// caller holds r.mu.
func (r *Room) lineUp(m *Message) {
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

// mayPeek reports whether the queue should receive one message although its read-ahead is full. If runs have become much
// longer, an urgent message would otherwise wait for all of it. The read-ahead still shrinks. The caller holds r.mu.
func (r *Room) mayPeek() bool {
	return r.o.Priorities && r.taken >= 2 && len(r.backlog) > 0 && r.ahead.average.get() > time.Millisecond &&
		time.Since(r.backlog[0].Received) > 2*aheadWindow
}

// levelPrefixes begin the names of subqueues. The rest of a name is hexadecimal.
var levelPrefixes = [drivers.Levels]string{drivers.High: "h", drivers.Low: "l"}

func levelOfSubqueue(name string) drivers.Level {
	for l, prefix := range levelPrefixes {
		if prefix != "" && strings.HasPrefix(name, prefix) {
			return drivers.Level(l)
		}
	}
	return drivers.Normal
}

// nextReady removes the customer that gets the next free slot from the ready ones. It returns nil if there is none.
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

// gateLevel is the state of a job's gate for one level.
type gateLevel struct {
	standby atomic.Int64 // messages that wait without a slot
	returns schedule     // of messages that were put back
	waited  atomic.Int64 // when one last had to wait, in ticks; 0: never
	ahead   atomic.Int64 // starts under a rate since the last one of a lower level
}

func (l *gateLevel) waits(now time.Time) bool {
	at := l.waited.Load()
	return at != 0 && clock.Ticks(now)-at < int64(levelMemory)
}

func (m *Message) gateLevel() *gateLevel { return &m.gate.levels[m.level] }

// waitingBelow returns at how many lower levels messages of the same job wait.
func (m *Message) waitingBelow(now time.Time) (n int) {
	for l := m.level + 1; l < drivers.Levels; l++ {
		if m.gate.levels[l].waits(now) {
			n++
		}
	}
	return n
}

// standbyFor returns how long a message may wait on standby. A low rate gives its next start to the first message that
// can wait long enough. That is one of the highest level, unless that level owes the lower ones a turn.
func (m *Message) standbyFor(now time.Time) time.Duration {
	below := m.waitingBelow(now)
	if below > 0 && m.gateLevel().ahead.Load() >= drivers.MaxAhead {
		return standbyWait - headStart
	}
	return standbyWait + time.Duration(below)*headStart
}

// countStart counts a run for standbyFor.
func (m *Message) countStart() {
	if m.Handler.Rate.N == 0 {
		return
	}
	m.gateLevel().ahead.Add(1)
	for higher := range m.level {
		m.gate.levels[higher].ahead.Store(0)
	}
}

// handover passes the slots of a job's concurrency on to waiting messages, by their levels.
type handover struct {
	to    [drivers.Levels]chan struct{} // without buffers
	mu    sync.Mutex
	turns drivers.Turns
}

// pass reports whether a message has taken the slot.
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
