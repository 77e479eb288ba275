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
	"github.com/guesthand/guesthand/host/internal/base/chans"
	"github.com/guesthand/guesthand/host/internal/store/limit"
)

// A fair queue serves its customers in turn. The host groups the messages that it receives by customer, and gives each
// free slot to the customer with the fewest runs. If the host holds more messages than it can run soon, it sets the
// messages of the largest customers aside: it moves them to the broker, into one subqueue for each customer. So the
// host can go on receiving, and reaches the messages of the other customers. subqueues.go fetches the messages from the
// subqueues again.
//
// Only one message of a customer at a time is between the fair queue and the start of its run. So a customer's messages
// start in order, and if the first message must wait for a limit, the later messages stay where they are.

const (
	// maxSubqueues is how many subqueues a queue may have. A customer with few messages gets a subqueue only while less
	// than half of this number exist.
	maxSubqueues = 500
	// manyMessages is how many messages a customer must have in a busy queue to count as a large customer.
	manyMessages = 3
	// A host makes up to subqueueBurst new subqueues at once, and then subqueueRate a second.
	subqueueRate  = 10
	subqueueBurst = 100
	// minWindow is the smallest number of messages that a fair queue prefetches, so that it has a choice of customers.
	minWindow = 16
)

// fair is the state of a fair queue. The room's lock guards this struct and all its customer structs.
type fair struct {
	r            *Room
	key          limit.Key // where a message names its customer; "" if fairness was switched off, and old subqueues are only drained
	broker       drivers.Subqueues
	creationRate *rate.Limiter // limits how fast new subqueues are created
	wake         chan struct{} // tells Fetch that there may be something to fetch

	customers map[string]*customer        // by the name of their subqueue
	ready     [drivers.Levels][]*customer // customers that may have a message for a free slot
	// filled has the customers whose subqueue may have messages, so that plan need not scan all customers.
	filled map[*customer]bool
	// seen counts how many messages each customer has received since the queue became busy, by subqueue name.
	seen      map[string]int
	turns     uint64 // how many messages were dispatched to slots so far
	levels    drivers.Turns
	started   time.Time // when the latest run began
	subqueues int       // about how many subqueues exist at the broker
	sweeping  bool      // true if messages were set aside when the last batch arrived
	short     bool      // true if the last batch has left no memory for another message
	direct    int       // how many held messages came from the main queue, not from a subqueue
	leaving   int       // how many messages are being returned to the broker
	bytes     int       // the payload size of all messages that are held or being returned
	// directBytes is the part of bytes that the messages in direct have.
	directBytes int
}

// customer is the state of one customer in a fair queue. It covers the messages that have the same job, the same
// priority level, and the same value at the queue's fairness key.
type customer struct {
	name    string
	level   drivers.Level
	held    []*Message             // the messages that wait in this host, oldest first
	next    *Message               // the message that was dispatched to a slot but has not started; may be nil
	blocked bool                   // true while a rule holds the message next without a slot
	forPlan bool                   // true if it is blocked because its plan is full
	status  atomic.Pointer[Status] // why the message next is held; read without the lock
	ready   bool                   // true while the customer is listed in fair.ready
	running int
	turn    uint64    // the value of fair.turns when the customer last got a slot
	served  time.Time // when the customer's last run began; before its first run, when the customer appeared
	size    int64     // the estimated size of its next messages; 0 until one has arrived
	starts  [2]int    // how many runs began in the current tick, and in the previous tick

	filled    bool // true if the customer's subqueue may have messages
	fetching  bool
	leaving   int  // how many of the customer's messages are being returned to the broker
	returning int  // how many of the leaving messages had come from the subqueue
	suspended bool // true while the customer's messages cannot run on this host, and so stay in the subqueue
}

// isSetAside reports whether the customer has messages in its subqueue, or on the way to or from it. Newly received
// messages must not overtake those messages.
func (c *customer) isSetAside() bool { return c.filled || c.fetching || c.leaving > 0 }

// isServed reports whether a message of the customer runs in this host, or waits here.
func (c *customer) isServed() bool { return c.running > 0 || c.next != nil || len(c.held) > 0 }

// fairEntry links a message in a fair queue to its customer.
type fairEntry struct {
	c       *customer
	fetched bool // true if the message came from the customer's subqueue
}

func newFair(r *Room, key limit.Key, broker drivers.Subqueues) *fair {
	return &fair{r: r, key: key, broker: broker, creationRate: rate.NewLimiter(subqueueRate, subqueueBurst),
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

// window returns how many messages the fair queue should prefetch: about as many as the slots can start soon.
func (f *fair) window() int {
	r := f.r
	n := r.idle
	if average := r.ahead.average.get(); average > 0 {
		n += int(min(aheadWindow/average, maxHeld)) * r.o.Config().Concurrency
	}
	return min(max(n, minWindow), maxHeld)
}

// wantsMore reports whether this host should receive more messages. If long runs occupy all its slots, the host leaves
// further messages to other hosts.
func (f *fair) wantsMore() bool {
	return !f.isFull() && (f.r.idle > 0 || time.Since(f.started) < slotWait)
}

// isFull reports whether the payloads that the queue has prefetched reach their bound.
func (f *fair) isFull() bool { return int64(f.bytes) >= f.r.memory.heldBound() }

// isCrowded reports whether the messages from the main queue are so many or so large that the queue cannot receive more.
func (f *fair) isCrowded(window int) bool {
	return f.direct > window || int64(f.directBytes) >= f.r.memory.heldBound()
}

// want returns how many messages the queue may receive now.
func (f *fair) want() int {
	switch window := f.window(); {
	case f.direct > window, len(f.r.backlog) > f.r.idle+window, f.leaving > maxHeld, f.isFull():
		return 0
	case f.sweeping:
		return maxHeld
	case f.wantsMore():
		return window
	}
	return 0
}

// sort assigns newly received messages to their customers, and dispatches messages to the free slots.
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
	f.short = r.memory.isFull()
	for i, name := range names {
		f.seen[name]++
		f.add(ms[i], f.customer(name), false)
	}
	f.dispatch()
	f.setAsideLargest()
	f.sweeping = f.leaving > before
}

// add appends a message to the held messages of its customer. If the message would overtake messages that are set
// aside, add sends it to the customer's subqueue instead.
func (f *fair) add(m *Message, c *customer, fetched bool) {
	if r := f.r; !r.stopped && (m.alone || m.Broken != "" || m.Owner.Cancelled()) {
		// Suspected poison messages, broken messages and cancelled messages bypass the customer's order.
		r.backlog = append(r.backlog, m)
		return
	}
	m.fairEntry.Store(&fairEntry{c: c, fetched: fetched})
	c.size = estimate(c.size, []*Message{m})
	if c.suspended || !fetched && (c.isSetAside() || f.blocksOthers(m, c)) {
		f.giveBack(m, c.name)
		return
	}
	c.held = append(c.held, m)
	f.countHeld(m, 1)
	f.update(c)
}

// blocksOthers reports whether a new message must go to a subqueue although a slot may be free for it. That is so if it would take
// the last of the queue's memory, and its customer is already being served. The queue could then not reach other customers.
func (f *fair) blocksOthers(m *Message, c *customer) bool {
	return f.short && m.bytes > smallPayload && c.isServed() && f.getSubqueue(c)
}

// countHeld updates the counters when a message is added to (n = 1) or removed from (n = -1) a customer's held
// messages.
func (f *fair) countHeld(m *Message, n int) {
	f.bytes += n * len(m.Payload)
	if !m.fairEntry.Load().fetched {
		f.direct += n
		f.directBytes += n * len(m.Payload)
	}
}

// update must be called after each change of a customer. It lists the customer as ready if a message needs a slot, and
// deletes a customer that has neither messages nor runs.
func (f *fair) update(c *customer) {
	switch {
	case c.ready || c.next != nil:
	case len(c.held) > 0:
		c.ready = true
		f.ready[c.level] = append(f.ready[c.level], c)
	case c.running == 0 && !c.suspended && !c.isSetAside():
		delete(f.customers, c.name)
	}
}

// byTurn sorts customers in the order in which they are served: fewest runs first, then longest without a slot.
func byTurn(a, b *customer) int {
	return cmp.Or(cmp.Compare(a.running, b.running), cmp.Compare(a.turn, b.turn))
}

// dispatch gives a message to each free slot, and wakes the goroutines that receive and fetch more messages. Once the
// queue has stopped, dispatch returns all held messages to the broker instead.
func (f *fair) dispatch() {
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
			if f.key == "" && isDirect(c.next) {
				// Fairness is switched off, so the message cannot get a subqueue. It waits as in an ordinary queue.
				f.started = time.Now()
				f.dropEntry(c.next, c)
			}
		}
	}
	r.wakeOne()
	r.slotFree.Signal()
	if f.subqueues > 0 {
		f.wakeFetch()
	}
}

// wakeFetch needs no lock.
func (f *fair) wakeFetch() { chans.Ring(f.wake) }

// setAsideLargest moves the messages of the largest customers to their subqueues, until the host holds so few messages
// that the queue may receive again.
func (f *fair) setAsideLargest() {
	window := f.window()
	if !f.isCrowded(window) {
		return
	}
	lacksSlots := f.direct > f.r.idle-len(f.r.backlog)
	var large []*customer
	for _, c := range f.customers { // Skip the customers that have nothing to set aside, such as those with only running messages.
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
		switch {
		case !f.isCrowded(window):
		case f.getSubqueue(c):
			f.giveBackHeld(c, c.name)
		case c.forPlan && !f.r.stopped:
			f.giveUpOrder(c)
		}
	}
}

// giveUpOrder lets the held messages of a customer wait as in an ordinary queue. A full plan may have more customers than there are
// subqueues, and the queue could then not receive other plans' messages.
func (f *fair) giveUpOrder(c *customer) {
	for _, m := range c.held {
		f.countHeld(m, -1)
		m.fairEntry.Store(nil)
	}
	f.r.backlog = append(f.r.backlog, c.held...)
	c.held = nil
	f.r.wakeOne()
}

func isDirect(m *Message) bool { return !m.fairEntry.Load().fetched }

// hasSubqueue reports whether the customer has messages in a subqueue, or holds messages that came from one.
func (f *fair) hasSubqueue(c *customer) bool {
	return c.isSetAside() || c.next != nil && !isDirect(c.next) || len(c.held) > 0 && !isDirect(c.held[0])
}

// getSubqueue reports whether the customer has a subqueue or may get one now.
func (f *fair) getSubqueue(c *customer) bool {
	if f.hasSubqueue(c) {
		return true
	}
	maximum := maxSubqueues
	if f.seen[c.name] < manyMessages {
		maximum /= 2
	}
	if f.key == "" || f.r.stopped || f.subqueues >= maximum || !f.creationRate.Allow() {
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

// giveBack returns a message to the broker without counting an attempt. It does not wait for the broker. The method
// want bounds how many messages are being returned at a time.
func (f *fair) giveBack(m *Message, subqueue string) {
	f.countLeaving(m, 1)
	f.r.o.Requeue(m, drivers.Settlement{Delivery: m.Delivery, Verdict: drivers.Requeue, Carry: m.Carry, Subqueue: subqueue}, true)
}

func (f *fair) countLeaving(m *Message, n int) {
	s := m.fairEntry.Load()
	f.bytes += n * len(m.Payload)
	f.leaving += n
	s.c.leaving += n
	if s.fetched {
		s.c.returning += n
	}
}

// The room calls the methods below as a message moves towards its run. Unless their comment says otherwise, they take
// the room's lock. They do nothing for a message without a fairEntry, so f is nil in a queue that is not fair.

// givenBack is called when the broker has answered the settlement that giveBack has sent.
func (f *fair) givenBack(m *Message) {
	s := m.fairEntry.Load()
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
	f.dispatch()
}

func (f *fair) setFilled(c *customer, filled bool) {
	c.filled = filled
	if filled {
		f.filled[c] = true
	} else {
		delete(f.filled, c)
	}
}

// pass removes m, which will not run now, from the fair queue, so that the customer's next message can be dispatched.
func (f *fair) pass(m *Message) {
	if s := m.fairEntry.Load(); s != nil {
		f.r.mu.Lock()
		defer f.r.mu.Unlock()
		f.dropEntry(m, s.c)
		f.dispatch()
	}
}

// begin records that the run of m starts, so that the customer's next message can be dispatched. The caller must pass
// the returned customer to end when the run is over.
func (f *fair) begin(m *Message) *customer {
	s := m.fairEntry.Load()
	if s == nil {
		return nil
	}
	f.r.mu.Lock()
	defer f.r.mu.Unlock()
	f.started = time.Now()
	s.c.served = f.started
	s.c.running++
	s.c.starts[0]++
	f.dropEntry(m, s.c)
	f.dispatch()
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

func (f *fair) dropEntry(m *Message, c *customer) {
	m.fairEntry.Store(nil)
	c.clearNext()
	f.update(c)
}

func (c *customer) clearNext() {
	c.next = nil
	c.blocked = false
	c.forPlan = false
	c.status.Store(nil)
}

// block records that a rule holds m without a slot. All later messages of the same customer wait behind m.
func (f *fair) block(m *Message, forPlan bool) {
	if s := m.fairEntry.Load(); s != nil {
		f.r.mu.Lock()
		defer f.r.mu.Unlock()
		s.c.blocked = true
		s.c.forPlan = forPlan
		s.c.status.Store(m.status.Load())
		f.setAsideLargest()
	}
}

// lastServed returns when the customer of m last began a run. Shared limits order their waiting messages by this time,
// so a customer keeps its position even while its messages are set aside.
func (f *fair) lastServed(m *Message) time.Time {
	s := m.fairEntry.Load()
	if s == nil {
		return time.Now()
	}
	f.r.mu.Lock()
	defer f.r.mu.Unlock()
	return s.c.served
}

// holdsUp reports whether a limit that blocks m also blocks all other messages of m's customer.
func (f *fair) holdsUp(m *Message, l limit.Limit) bool {
	return m.fairEntry.Load() != nil && (l.Key == "" || l.Key == f.key)
}

// suspend moves m and all other held messages of its customer to the customer's subqueue, and fetches none of them
// until wait returns. If suspend returns false, nothing was moved, and the caller still owns m.
func (f *fair) suspend(m *Message, wait func()) bool {
	s := m.fairEntry.Load()
	if s == nil || m.Owner.Cancelled() {
		return false
	}
	r := f.r
	c := s.c
	r.mu.Lock()
	defer r.mu.Unlock()
	if !f.getSubqueue(c) {
		return false
	}
	c.clearNext()
	c.suspended = true
	f.giveBack(m, c.name)
	f.giveBackHeld(c, c.name)
	r.holds.Go(func() {
		wait()
		r.mu.Lock()
		defer r.mu.Unlock()
		c.suspended = false
		f.fill(c)
	})
	return true
}
