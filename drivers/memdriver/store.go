package memdriver

import (
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/chans"
	"github.com/guesthand/guesthand/drivers/internal/deadlog"
	"github.com/guesthand/guesthand/drivers/internal/passing"
	"github.com/guesthand/guesthand/drivers/internal/records"
)

// numbers counts the messages of all queues. Each process counts from 1, so it has its own series.
var (
	numbers atomic.Uint64
	series  = records.NewID()
)

// message is an unfinished message. It is in exactly one of its store's heaps. The memory that headers, payload and
// carry point to never changes, so it can be copied without the lock.
type message struct {
	id, job  string
	headers  drivers.Header
	payload  []byte
	enqueued time.Time
	sent     drivers.Order // zero after a replay
	carry    drivers.Carry
	replays  int
	number   uint64 // 0 until entry has been called
	subqueue string // the one that it waits in, or ""

	deferred bool // its handler has asked for its delay

	order   uint64    // place among ready messages
	due     time.Time // end of the delay or lease
	handed  bool      // delivered at least once
	stalled int       // stalls since the last delivery
	lease   *token    // the current delivery; nil if there is none
	index   int       // in its heap
}

// token identifies a delivery. It has the lease as long as message.lease points to it.
type token struct {
	m       *message
	q       *queue
	settled drivers.Verdict // 0 if this delivery is not settled
}

// store has one queue's messages. It needs no goroutine: every call first handles the delays and leases that have
// ended (advance), and a waiting Receive sleeps until the next one ends.
type store struct {
	name string
	o    Options
	log  *slog.Logger

	mu      sync.Mutex
	ready   [drivers.Levels]msgHeap
	turns   drivers.Turns
	delayed msgHeap
	leased  msgHeap
	order   uint64
	bytes   int
	keys    keys
	dead    deadList

	deferred [drivers.Levels]msgHeap // ready messages that pass the others
	passing  [drivers.Levels]passing.Turns

	subqueues map[string]*msgHeap // none is empty
	aside     int                 // messages in them

	deadLog deadlog.Log

	// waiters has the time at which each waiting Receive wakes up; zero means that it waits for a signal. While a
	// message is ready, none waits.
	waiters map[*queue]time.Time
}

func newStore(name string, o Options) *store {
	byDue := func(a, b *message) bool { return a.due.Before(b.due) }
	return &store{
		name: name, o: o, log: o.Logger.With(slog.String("queue", name)),
		ready:   [drivers.Levels]msgHeap{{less: byOrder}, {less: byOrder}, {less: byOrder}},
		delayed: msgHeap{less: byDue},
		leased:  msgHeap{less: byDue},
		keys:    keys{seen: map[string]seen{}},
		dead:    deadList{maxBytes: o.MaxBytes, max: o.DeadMax},
		waiters: map[*queue]time.Time{},

		deferred:  [drivers.Levels]msgHeap{{less: byOrder}, {less: byOrder}, {less: byOrder}},
		subqueues: map[string]*msgHeap{},
	}
}

func byOrder(a, b *message) bool { return a.order < b.order }

func (s *store) countReady() (n int) {
	for l := range s.ready {
		n += s.ready[l].Len() + s.deferred[l].Len()
	}
	return n
}

func (s *store) depth() int { return s.countReady() + s.delayed.Len() + s.leased.Len() + s.aside }

// advance makes messages ready whose delay or lease has ended.
func (s *store) advance(now time.Time) {
	for m := s.delayed.first(); m != nil && !m.due.After(now); m = s.delayed.first() {
		s.delayed.remove(m)
		s.append(m)
	}
	for m := s.leased.first(); m != nil && !m.due.After(now); m = s.leased.first() {
		m.carry.Stalls++
		m.stalled++
		s.giveBack(m)
	}
}

// append makes m ready, after all others.
func (s *store) append(m *message) {
	s.order++
	m.order = s.order
	if m.subqueue != "" {
		s.setAside(m)
		return
	}
	heaps := &s.ready
	if m.deferred {
		heaps, m.deferred = &s.deferred, false
	}
	heaps[m.headers.Level()].add(m)
	s.wakeAll()
}

// delay makes m wait until due.
func (s *store) delay(m *message, due time.Time) {
	m.due = due
	s.delayed.add(m)
	s.wakeFor(due)
}

// release ends m's lease.
func (s *store) release(m *message) {
	s.leased.remove(m)
	m.lease = nil
}

// giveBack makes m ready at its old place.
func (s *store) giveBack(m *message) {
	s.release(m)
	s.ready[m.headers.Level()].add(m)
	s.wakeAll()
}

// finish removes m permanently.
func (s *store) finish(m *message) {
	s.release(m)
	s.bytes -= len(m.payload)
}

// hold delivers the first message of a heap to q.
func (s *store) hold(q *queue, from *msgHeap, now time.Time) *drivers.Delivery {
	m := from.first()
	s.remove(from, m)
	m.lease = &token{m: m, q: q}
	m.due = now.Add(q.o.Lease)
	s.leased.add(m)
	d := &drivers.Delivery{
		ID: m.id, Job: m.job, Headers: m.headers, Payload: m.payload, EnqueuedAt: m.enqueued,
		Received: now, Carry: m.carry, Stalled: m.stalled, Redelivered: m.handed,
		Held:  m.carry.Stalls > 0, // it may have stalled while it only waited in a worker
		Order: m.sent, Token: m.lease,
	}
	m.handed, m.stalled = true, 0
	return d
}

// admit stores a new message, or returns an error that names the limit.
func (s *store) admit(m *message, notBefore, now time.Time) error {
	switch {
	case s.depth() >= s.o.MaxMessages:
		return fmt.Errorf("queue %s is full: the memory driver takes %d messages", s.name, s.o.MaxMessages)
	case s.bytes+len(m.payload) > s.o.MaxBytes:
		return fmt.Errorf("queue %s is full: the memory driver takes payloads of %d bytes together", s.name, s.o.MaxBytes)
	}
	s.bytes += len(m.payload)
	// now has a monotonic clock reading and notBefore has none. All due times must have one to be comparable.
	if wait := notBefore.Sub(now); !notBefore.IsZero() && wait > 0 {
		s.delay(m, now.Add(wait))
	} else {
		s.append(m)
	}
	return nil
}

// next returns when the next delay or lease ends, or zero if there is none.
func (s *store) next() time.Time {
	d, l := s.delayed.first(), s.leased.first()
	switch {
	case d == nil && l == nil:
		return time.Time{}
	case d == nil || l != nil && l.due.Before(d.due):
		return l.due
	}
	return d.due
}

// await adds q to the waiters, and returns when it has to wake up.
func (s *store) await(q *queue) time.Time {
	next := s.next()
	s.waiters[q] = next
	return next
}

// wakeFor wakes the waiters that would sleep longer than until due.
func (s *store) wakeFor(due time.Time) {
	for q, until := range s.waiters {
		if until.IsZero() || due.Before(until) {
			s.rouse(q)
		}
	}
}

func (s *store) wakeAll() {
	for q := range s.waiters {
		s.rouse(q)
	}
}

func (s *store) rouse(q *queue) {
	delete(s.waiters, q)
	chans.Ring(q.wake)
}

// keys are the keys of the last keyWindow.
type keys struct {
	seen map[string]seen
	old  []string // in order of arrival
}

// seen is the first message with a key.
type seen struct {
	id string
	at time.Time
}

// first returns the id of the first message with a key, if the key is known. It also forgets old keys.
func (k *keys) first(key string, now time.Time) (id string, known bool) {
	n := 0
	for n < len(k.old) && now.Sub(k.seen[k.old[n]].at) >= keyWindow {
		delete(k.seen, k.old[n])
		n++
	}
	k.old = k.old[n:]
	s, known := k.seen[key]
	return s.id, known
}

func (k *keys) add(key, id string, now time.Time) {
	k.seen[key] = seen{id: id, at: now}
	k.old = append(k.old, key)
}
