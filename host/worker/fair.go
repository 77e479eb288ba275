package worker

import (
	"cmp"
	"context"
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

// fair is the state of a fair queue. The queue's lock guards it, and also its customers.
type fair struct {
	q      *queue
	key    limit.Key // "": the queue is not fair any more, and only empties its subqueues
	broker drivers.Subqueues
	making *rate.Limiter // of new subqueues
	wake   chan struct{} // there may be something to fetch

	customers map[string]*customer // by the name of their subqueue
	ready     []*customer          // customers that may have a message for a free slot
	filled    map[*customer]bool   // those whose subqueue may have messages, so that plan need not look at all
	seen      map[string]int       // how many messages of each came since the queue became busy
	turns     uint64               // given so far
	started   time.Time            // the last run
	subqueues int                  // at the broker, roughly
	sweeping  bool                 // messages of the last batch were set aside
	direct    int                  // held messages that did not come from a subqueue
	leaving   int                  // messages on their way to the broker
	bytes     int                  // of all messages that are held or leaving
}

// customer is the messages of one job that have the same value at the queue's key.
type customer struct {
	name    string
	held    []*delivery // in order
	next    *delivery   // it was given to a slot, but has not started
	blocked bool        // next waits without a slot
	limited atomic.Bool // it does so because of a limit; read without the lock
	ready   bool        // it is in fair.ready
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

// seat is a delivery's place in a fair queue.
type seat struct {
	c       *customer
	fetched bool // it came from the subqueue
}

func newFair(q *queue, key limit.Key, broker drivers.Subqueues) *fair {
	return &fair{q: q, key: key, broker: broker, making: rate.NewLimiter(subqueueRate, subqueueBurst),
		wake: make(chan struct{}, 1), customers: map[string]*customer{}, filled: map[*customer]bool{}, seen: map[string]int{}}
}

// subqueueFor returns the name of a message's subqueue. Each job has its own, so that a job that cannot run does not hold
// up the other jobs of a customer.
func subqueueFor(key limit.Key, job string, h drivers.Header, payload []byte) string {
	sum := sha256.Sum256([]byte(string(key) + "\x00" + job + "\x00" + key.Of(h, payload)))
	return hex.EncodeToString(sum[:12])
}

func (f *fair) customer(name string) *customer {
	c := f.customers[name]
	if c == nil {
		c = &customer{name: name, turn: f.turns, served: time.Now()}
		f.customers[name] = c
	}
	return c
}

// window returns how many messages the slots can start soon.
func (f *fair) window() int {
	q := f.q
	n := q.idle
	if average := q.ahead.average.get(); average > 0 {
		n += int(min(aheadWindow/average, maxStandby)) * q.config().Concurrency
	}
	return min(max(n, leastWindow), maxStandby)
}

// hungry reports whether this host should take more messages. If long runs have all its slots, it leaves them to others.
func (f *fair) hungry() bool {
	return f.bytes < maxStandbyBytes && (f.q.idle > 0 || time.Since(f.started) < slotWait)
}

// room returns how many messages the queue may receive now.
func (f *fair) room() int {
	switch window := f.window(); {
	case f.direct > window, len(f.q.backlog) > f.q.idle+window, f.leaving > maxStandby, f.bytes >= maxStandbyBytes:
		return 0
	case f.sweeping:
		return maxStandby
	case f.hungry():
		return window
	}
	return 0
}

// sort gives received messages to their customers.
func (f *fair) sort(ds []delivery) {
	q := f.q
	names := make([]string, len(ds))
	for i := range ds {
		names[i] = subqueueFor(f.key, q.route(ds[i].Job), ds[i].Headers, ds[i].Payload)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(f.seen) > 2*maxSubqueues {
		clear(f.seen)
	}
	before := f.leaving
	for i, name := range names {
		f.seen[name]++
		f.add(&ds[i], f.customer(name), false)
	}
	f.feed()
	f.thinOut()
	f.sweeping = f.leaving > before
}

// add puts a message behind the others of its customer.
func (f *fair) add(d *delivery, c *customer, fetched bool) {
	if q := f.q; !q.stopped && (d.alone || d.Broken != "" || d.cancel.Load() != nil) { // it must not wait
		q.backlog = append(q.backlog, d)
		return
	}
	d.seat.Store(&seat{c: c, fetched: fetched})
	if c.resting || !fetched && c.aside() {
		f.giveBack(d, c.name)
		return
	}
	c.held = append(c.held, d)
	f.countHeld(d, 1)
	f.update(c)
}

// countHeld counts a message that joins (1) or leaves (-1) the held ones.
func (f *fair) countHeld(d *delivery, n int) {
	f.bytes += n * len(d.Payload)
	if !d.seat.Load().fetched {
		f.direct += n
	}
}

// update follows each change of a customer. It notes that the customer wants a slot, or forgets one that has nothing.
func (f *fair) update(c *customer) {
	switch {
	case c.ready || c.next != nil:
	case len(c.held) > 0:
		c.ready = true
		f.ready = append(f.ready, c)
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
	q := f.q
	for len(f.ready) > 0 && (q.stopped || len(q.backlog) < q.idle) {
		c := slices.MinFunc(f.ready, byTurn)
		at := slices.Index(f.ready, c)
		f.ready = slices.Delete(f.ready, at, at+1)
		c.ready = false
		switch {
		case len(c.held) == 0:
			f.update(c)
		case q.stopped && !f.hasSubqueue(c):
			f.giveBackHeld(c, "")
		case q.stopped:
			f.giveBackHeld(c, c.name)
		default:
			f.turns++
			c.turn = f.turns
			c.next = c.held[0]
			c.held = c.held[1:]
			f.countHeld(c.next, -1)
			q.backlog = append(q.backlog, c.next)
			if f.key == "" && isDirect(c.next) { // it cannot get a subqueue, so it waits as in any other queue
				f.started = time.Now()
				f.unseat(c.next, c)
			}
		}
	}
	q.wakeOne()
	q.slotFree.Signal()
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
	lacksSlots := f.direct > f.q.idle-len(f.q.backlog)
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

func isDirect(d *delivery) bool { return !d.seat.Load().fetched }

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
	if f.key == "" || f.q.stopped || f.subqueues >= most || !f.making.Allow() {
		return false
	}
	f.subqueues++
	return true
}

func (f *fair) giveBackHeld(c *customer, subqueue string) {
	for _, d := range c.held {
		f.countHeld(d, -1)
		f.giveBack(d, subqueue)
	}
	c.held = nil
}

// giveBack returns a message to the broker, uncounted. It does not wait; room bounds how many are on their way.
func (f *fair) giveBack(d *delivery, subqueue string) {
	f.countLeaving(d, 1)
	f.q.settle.addInOrder(settlement{d: d, Settlement: drivers.Settlement{Delivery: d.Delivery, Verdict: drivers.Requeue,
		Carry: d.Carry, Subqueue: subqueue}})
}

func (f *fair) countLeaving(d *delivery, n int) {
	s := d.seat.Load()
	f.bytes += n * len(d.Payload)
	f.leaving += n
	s.c.leaving += n
	if s.fetched {
		s.c.returning += n
	}
}

// The methods below are called on a message's way. They take the lock, and do nothing for a message without a seat, so f
// may be nil.

// givenBack is called when the broker has answered giveBack.
func (f *fair) givenBack(d *delivery) {
	s := d.seat.Load()
	if s == nil {
		return
	}
	f.q.mu.Lock()
	defer f.q.mu.Unlock()
	f.countLeaving(d, -1)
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

// pass lets the customer's next message follow d, which does not run now.
func (f *fair) pass(d *delivery) {
	if s := d.seat.Load(); s != nil {
		f.q.mu.Lock()
		defer f.q.mu.Unlock()
		f.unseat(d, s.c)
		f.feed()
	}
}

// begin lets the customer's next message follow d, which runs now. end must get the result.
func (f *fair) begin(d *delivery) *customer {
	s := d.seat.Load()
	if s == nil {
		return nil
	}
	f.q.mu.Lock()
	defer f.q.mu.Unlock()
	f.started = time.Now()
	s.c.served = f.started
	s.c.running++
	s.c.starts[0]++
	f.unseat(d, s.c)
	f.feed()
	return s.c
}

func (f *fair) end(c *customer) {
	if c != nil {
		f.q.mu.Lock()
		defer f.q.mu.Unlock()
		c.running--
		f.update(c)
	}
}

func (f *fair) unseat(d *delivery, c *customer) {
	d.seat.Store(nil)
	c.clearNext()
	f.update(c)
}

func (c *customer) clearNext() {
	c.next = nil
	c.blocked = false
	c.limited.Store(false)
}

// block notes that d waits without a slot, and with it all messages of its customer.
func (f *fair) block(d *delivery) {
	if s := d.seat.Load(); s != nil {
		f.q.mu.Lock()
		defer f.q.mu.Unlock()
		s.c.blocked = true
		s.c.limited.Store(d.limited.Load())
		f.thinOut()
	}
}

// lastServed returns since when the customer of d has waited for a run. So it keeps its place under a limit while its
// messages are set aside.
func (f *fair) lastServed(d *delivery) time.Time {
	s := d.seat.Load()
	if s == nil {
		return time.Now()
	}
	f.q.mu.Lock()
	defer f.q.mu.Unlock()
	return s.c.served
}

// holdsUp reports whether a limit without room for d has none for the other messages of its customer either.
func (f *fair) holdsUp(d *delivery, l limit.Limit) bool {
	return d.seat.Load() != nil && (l.Key == "" || l.Key == f.key)
}

// rest sets d and all other messages of its customer aside, and fetches none of them until wait returns. If it returns
// false, the caller still has the message.
func (f *fair) rest(d *delivery, wait func()) bool {
	s := d.seat.Load()
	if s == nil || d.cancel.Load() != nil {
		return false
	}
	q, c := f.q, s.c
	q.mu.Lock()
	defer q.mu.Unlock()
	if !f.getSubqueue(c) {
		return false
	}
	c.clearNext()
	c.resting = true
	f.giveBack(d, c.name)
	f.giveBackHeld(c, c.name)
	q.standby.Go(func() {
		wait()
		q.mu.Lock()
		defer q.mu.Unlock()
		c.resting = false
		f.fill(c)
	})
	return true
}

// restFor is rest for a time.
func (f *fair) restFor(ctx context.Context, d *delivery, length time.Duration) bool {
	return f != nil && f.rest(d, func() { sleep(ctx, length) })
}
