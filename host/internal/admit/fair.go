package admit

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/limit"
)

// A fair queue serves its customers in turn. The host sorts the messages that it receives by customer, and gives each
// free slot to the customer with the fewest runs. If it holds more than it can run soon, it sets the messages of the
// largest customers aside, each in a subqueue at the broker. So it can go on receiving, and reaches the others.
// subqueues.go gets these messages back.
//
// Only one message of a customer at a time is on its way to a run. So messages start in order, and if one must wait for
// a limit, those behind it stay where they are.

const (
	// maxSubqueues is how many subqueues a queue may have. Only half of them are for customers with few messages.
	maxSubqueues = 500
	// manyMessages is from how many messages in a busy queue a customer counts as large.
	manyMessages = 3
	// A host makes up to subqueueBurst new subqueues at once, and then subqueueRate a second.
	subqueueRate, subqueueBurst = 10, 100
	// leastWindow is how many messages a host holds at least, to have a choice of customers.
	leastWindow = 16
)

// fair is the state of a fair queue. The room's lock guards it, and also its customers.
type fair struct {
	r      *Room
	key    limit.Key // "": the queue is not fair any more, and only empties its subqueues
	broker drivers.Subqueues
	making *rate.Limiter // of new subqueues
	wake   chan struct{} // there may be something to fetch

	customers map[string]*customer        // by the name of their subqueue
	ready     [drivers.Levels][]*customer // customers that may have a message for a free slot
	filled    map[*customer]bool          // those whose subqueue may have messages, so that plan need not look at all
	seen      map[string]int              // how many messages of each came since the queue became busy
	turns     uint64                      // given so far
	levels    drivers.Turns
	started   time.Time // the last run
	subqueues int       // at the broker, roughly
	sweeping  bool      // messages of the last batch were set aside
	direct    int       // held messages that did not come from a subqueue
	leaving   int       // messages on their way to the broker
	bytes     int       // of all messages that are held or leaving
}

// customer is the messages of one job and level that have the same value at the queue's key.
type customer struct {
	name    string
	level   drivers.Level
	held    []*Message             // in order
	next    *Message               // it was given to a slot, but has not started
	blocked bool                   // next waits without a slot
	status  atomic.Pointer[Status] // why it does so; read without the lock
	ready   bool                   // it is in fair.ready
	running int
	turn    uint64    // its last one
	served  time.Time // when its last run began, or else when it appeared
	starts  [2]int    // in this tick, and in the one before

	filled    bool // its subqueue may have messages
	fetching  bool
	leaving   int  // messages on their way to the broker
	returning int  // those of them that came from the subqueue
	resting   bool // its messages cannot run here now, so they stay in the subqueue
}

// aside reports whether the customer has messages in its subqueue. New ones must not overtake them.
func (c *customer) aside() bool { return c.filled || c.fetching || c.leaving > 0 }

// seat is a message's place in a fair queue.
type seat struct {
	c       *customer
	fetched bool // it came from the subqueue
}

func newFair(r *Room, key limit.Key, broker drivers.Subqueues) *fair {
	return &fair{r: r, key: key, broker: broker, making: rate.NewLimiter(subqueueRate, subqueueBurst),
		wake: make(chan struct{}, 1), customers: map[string]*customer{}, filled: map[*customer]bool{}, seen: map[string]int{}}
}

// subqueueFor returns the name of a message's subqueue. Each job has its own, so that a job that cannot run does not hold
// up the other jobs of a customer.
func subqueueFor(key limit.Key, job string, h drivers.Header, payload []byte, l drivers.Level) string {
	sum := sha256.Sum256([]byte(string(key) + "\x00" + job + "\x00" + key.Of(h, payload)))
	return levelPrefixes[l] + hex.EncodeToString(sum[:12])
}

func (f *fair) customer(name string) *customer {
	c := f.customers[name]
	if c == nil {
		c = &customer{name: name, level: levelOfSubqueue(name), turn: f.turns, served: time.Now()}
		f.customers[name] = c
	}
	return c
}

// window returns how many messages the slots can start soon.
func (f *fair) window() int {
	r := f.r
	n := r.idle
	if average := r.ahead.average.get(); average > 0 {
		n += int(min(aheadWindow/average, maxHeld)) * r.o.Config().Concurrency
	}
	return min(max(n, leastWindow), maxHeld)
}

// hungry reports whether this host should take more messages. If long runs have all its slots, it leaves them to others.
func (f *fair) hungry() bool {
	return f.bytes < maxHeldBytes && (f.r.idle > 0 || time.Since(f.started) < slotWait)
}

// want returns how many messages the queue may receive now.
func (f *fair) want() int {
	switch window := f.window(); {
	case f.direct > window, len(f.r.backlog) > f.r.idle+window, f.leaving > maxHeld, f.bytes >= maxHeldBytes:
		return 0
	case f.sweeping:
		return maxHeld
	case f.hungry():
		return window
	}
	return 0
}

// sort gives received messages to their customers.
func (f *fair) sort(ms []*Message) {
	r := f.r
	names := make([]string, len(ms))
	for i, m := range ms {
		names[i] = subqueueFor(f.key, r.o.Config().Route(m.Job), m.Headers, m.Payload, m.level)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(f.seen) > 2*maxSubqueues {
		clear(f.seen)
	}
	before := f.leaving
	for i, name := range names {
		f.seen[name]++
		f.add(ms[i], f.customer(name), false)
	}
	f.feed()
	f.thinOut()
	f.sweeping = f.leaving > before
}

// add puts a message behind the others of its customer.
func (f *fair) add(m *Message, c *customer, fetched bool) {
	if r := f.r; !r.stopped && (m.alone || m.Broken != "" || m.Owner.Cancelled()) { // it must not wait
		r.backlog = append(r.backlog, m)
		return
	}
	m.seat.Store(&seat{c: c, fetched: fetched})
	if c.resting || !fetched && c.aside() {
		f.giveBack(m, c.name)
		return
	}
	c.held = append(c.held, m)
	f.countHeld(m, 1)
	f.update(c)
}

// countHeld counts a message that joins (1) or leaves (-1) the held ones.
func (f *fair) countHeld(m *Message, n int) {
	f.bytes += n * len(m.Payload)
	if !m.seat.Load().fetched {
		f.direct += n
	}
}

// update follows each change of a customer. It notes that the customer wants a slot, or forgets one that has nothing.
func (f *fair) update(c *customer) {
	switch {
	case c.ready || c.next != nil:
	case len(c.held) > 0:
		c.ready = true
		f.ready[c.level] = append(f.ready[c.level], c)
	case c.running == 0 && !c.resting && !c.aside():
		delete(f.customers, c.name)
	}
}

// byTurn orders customers: the first is served next.
func byTurn(a, b *customer) int {
	return cmp.Or(cmp.Compare(a.running, b.running), cmp.Compare(a.turn, b.turn))
}

// feed gives a message to each free slot, and asks for more. Once the queue has stopped, it gives all of them back.
func (f *fair) feed() {
	r := f.r
	for r.stopped || len(r.backlog) < r.idle {
		c := f.nextReady()
		if c == nil {
			break
		}
		switch {
		case len(c.held) == 0:
			f.update(c)
		case r.stopped && !f.hasSubqueue(c):
			f.giveBackHeld(c, "")
		case r.stopped:
			f.giveBackHeld(c, c.name)
		default:
			f.turns++
			c.turn = f.turns
			c.next = c.held[0]
			c.held = c.held[1:]
			f.countHeld(c.next, -1)
			r.backlog = append(r.backlog, c.next)
			if f.key == "" && isDirect(c.next) { // it cannot get a subqueue, so it waits as in any other queue
				f.started = time.Now()
				f.unseat(c.next, c)
			}
		}
	}
	r.wakeOne()
	r.slotFree.Signal()
	if f.subqueues > 0 {
		select {
		case f.wake <- struct{}{}:
		default:
		}
	}
}

// thinOut sets the largest customers aside until the queue may receive again.
func (f *fair) thinOut() {
	window := f.window()
	if f.direct <= window {
		return
	}
	lacksSlots := f.direct > f.r.idle-len(f.r.backlog)
	var large []*customer
	for _, c := range f.customers { // most of them may only have runs
		if !slices.ContainsFunc(c.held, isDirect) {
			continue
		}
		// A burst that free slots take quickly needs no detour through the broker.
		slow := lacksSlots || time.Since(c.held[0].Received) > fairTick
		if c.blocked || slow && f.seen[c.name] >= manyMessages {
			large = append(large, c)
		}
	}
	slices.SortFunc(large, func(a, b *customer) int { return cmp.Compare(f.seen[b.name], f.seen[a.name]) })
	for _, c := range large {
		if f.direct > window && f.getSubqueue(c) {
			f.giveBackHeld(c, c.name)
		}
	}
}

func isDirect(m *Message) bool { return !m.seat.Load().fetched }

// hasSubqueue reports whether the customer has messages in a subqueue, or from it.
func (f *fair) hasSubqueue(c *customer) bool {
	return c.aside() || c.next != nil && !isDirect(c.next) || len(c.held) > 0 && !isDirect(c.held[0])
}

// getSubqueue reports whether the customer has a subqueue or may get one now.
func (f *fair) getSubqueue(c *customer) bool {
	if f.hasSubqueue(c) {
		return true
	}
	most := maxSubqueues
	if f.seen[c.name] < manyMessages {
		most /= 2
	}
	if f.key == "" || f.r.stopped || f.subqueues >= most || !f.making.Allow() {
		return false
	}
	f.subqueues++
	return true
}

func (f *fair) giveBackHeld(c *customer, subqueue string) {
	for _, m := range c.held {
		f.countHeld(m, -1)
		f.giveBack(m, subqueue)
	}
	c.held = nil
}

// giveBack returns a message to the broker, uncounted. It does not wait; want bounds how many are on their way.
func (f *fair) giveBack(m *Message, subqueue string) {
	f.countLeaving(m, 1)
	f.r.o.Requeue(m, drivers.Settlement{Delivery: m.Delivery, Verdict: drivers.Requeue, Carry: m.Carry, Subqueue: subqueue}, true)
}

func (f *fair) countLeaving(m *Message, n int) {
	s := m.seat.Load()
	f.bytes += n * len(m.Payload)
	f.leaving += n
	s.c.leaving += n
	if s.fetched {
		s.c.returning += n
	}
}

// The methods below are called on a message's way. They take the lock, and do nothing for a message without a seat, so f
// may be nil.

// givenBack is called when the broker has answered giveBack.
func (f *fair) givenBack(m *Message) {
	s := m.seat.Load()
	if s == nil {
		return
	}
	f.r.mu.Lock()
	defer f.r.mu.Unlock()
	f.countLeaving(m, -1)
	f.fill(s.c)
}

// fill notes that a customer's subqueue has messages. The caller holds the lock.
func (f *fair) fill(c *customer) {
	f.setFilled(c, true)
	f.subqueues = max(f.subqueues, 1)
	f.feed()
}

func (f *fair) setFilled(c *customer, filled bool) {
	c.filled = filled
	if filled {
		f.filled[c] = true
	} else {
		delete(f.filled, c)
	}
}

// pass lets the customer's next message follow m, which does not run now.
func (f *fair) pass(m *Message) {
	if s := m.seat.Load(); s != nil {
		f.r.mu.Lock()
		defer f.r.mu.Unlock()
		f.unseat(m, s.c)
		f.feed()
	}
}

// begin lets the customer's next message follow m, which runs now. end must get the result.
func (f *fair) begin(m *Message) *customer {
	s := m.seat.Load()
	if s == nil {
		return nil
	}
	f.r.mu.Lock()
	defer f.r.mu.Unlock()
	f.started = time.Now()
	s.c.served = f.started
	s.c.running++
	s.c.starts[0]++
	f.unseat(m, s.c)
	f.feed()
	return s.c
}

func (f *fair) end(c *customer) {
	if c != nil {
		f.r.mu.Lock()
		defer f.r.mu.Unlock()
		c.running--
		f.update(c)
	}
}

func (f *fair) unseat(m *Message, c *customer) {
	m.seat.Store(nil)
	c.clearNext()
	f.update(c)
}

func (c *customer) clearNext() {
	c.next = nil
	c.blocked = false
	c.status.Store(nil)
}

// block notes that m waits without a slot, and with it all messages of its customer.
func (f *fair) block(m *Message) {
	if s := m.seat.Load(); s != nil {
		f.r.mu.Lock()
		defer f.r.mu.Unlock()
		s.c.blocked = true
		s.c.status.Store(m.status.Load())
		f.thinOut()
	}
}

// lastServed returns since when the customer of m has waited for a run. So it keeps its place under a limit while its
// messages are set aside.
func (f *fair) lastServed(m *Message) time.Time {
	s := m.seat.Load()
	if s == nil {
		return time.Now()
	}
	f.r.mu.Lock()
	defer f.r.mu.Unlock()
	return s.c.served
}

// holdsUp reports whether a limit without room for m has none for the other messages of its customer either.
func (f *fair) holdsUp(m *Message, l limit.Limit) bool {
	return m.seat.Load() != nil && (l.Key == "" || l.Key == f.key)
}

// rest sets m and all other messages of its customer aside, and fetches none of them until wait returns. If it returns
// false, the caller still has the message.
func (f *fair) rest(m *Message, wait func()) bool {
	s := m.seat.Load()
	if s == nil || m.Owner.Cancelled() {
		return false
	}
	r, c := f.r, s.c
	r.mu.Lock()
	defer r.mu.Unlock()
	if !f.getSubqueue(c) {
		return false
	}
	c.clearNext()
	c.resting = true
	f.giveBack(m, c.name)
	f.giveBackHeld(c, c.name)
	r.holds.Go(func() {
		wait()
		r.mu.Lock()
		defer r.mu.Unlock()
		c.resting = false
		f.fill(c)
	})
	return true
}
