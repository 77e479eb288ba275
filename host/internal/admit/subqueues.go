package admit

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/logkey"
)

const (
	// fairTick is how often a fair queue looks at the messages that it holds.
	fairTick = 250 * time.Millisecond
	// listEvery is how soon a host learns of the subqueues that others have filled.
	listEvery = time.Second
	// fetchBudget is how long the broker may take to answer.
	fetchBudget = 10 * time.Second
	// bulk is from how many messages of one customer a batch is sent straight to the subqueue.
	bulk = 100
)

// OpenFair makes the queue fair if it is configured so, or if it once was and still has messages in subqueues.
func (r *Room) OpenFair(ctx context.Context, c config.Queue, q drivers.Queue) error {
	broker, ok := q.(drivers.Subqueues)
	if !ok {
		return nil
	}
	names, err := broker.ListSubqueues(ctx)
	if c.Fair == "" && len(names) == 0 {
		return err
	}
	r.fair = newFair(r, c.Fair, broker) // after an error, Fetch asks again and logs it
	r.fair.listed(names)
	return nil
}

// Fetch gets the messages of a fair queue from its subqueues until ctx ends. For other queues it returns at once.
func (r *Room) Fetch(ctx context.Context) {
	f := r.fair
	if f == nil {
		return
	}
	tick := time.NewTicker(fairTick)
	defer tick.Stop()
	listed, failed := time.Now(), false
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			f.tick()
		case <-f.wake:
		}
		if !r.o.MayReceive(ctx) {
			continue
		}
		err := f.fetch(ctx)
		if time.Since(listed) >= listEvery {
			listed = time.Now()
			err = errors.Join(err, f.list(ctx))
		}
		if err != nil && !failed && ctx.Err() == nil {
			r.o.Log.Warn("could not read the messages that were set aside, trying again", logkey.Error, err)
		}
		failed = err != nil
		if failed {
			clock.Sleep(ctx, listEvery)
		}
	}
}

func (f *fair) list(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, fetchBudget)
	defer cancel()
	began := f.r.Lists.Begin()
	names, err := f.broker.ListSubqueues(ctx)
	f.r.Lists.Done(began, err)
	if err == nil {
		f.listed(names)
	}
	return err
}

func (f *fair) listed(names []string) {
	f.r.mu.Lock()
	defer f.r.mu.Unlock()
	f.subqueues = len(names)
	for _, name := range names {
		f.fill(f.customer(name))
	}
}

// fetch gets messages for the customers that are about to run out of them.
func (f *fair) fetch(ctx context.Context) error {
	r := f.r
	want := f.plan()
	if len(want) == 0 {
		return nil
	}
	// The messages of an interrupted request would count as stalled.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), fetchBudget)
	defer cancel()
	began := r.Fetches.Begin()
	got, err := f.broker.ReceiveFrom(ctx, want)
	r.Fetches.Done(began, err)
	leased := map[string][]*Message{}
	for name, received := range got {
		leased[name] = r.arrive(nil, received)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for name := range want {
		c, ms := f.customers[name], leased[name]
		f.setFilled(c, c.filled || len(ms) > 0 || err != nil)
		for _, m := range ms {
			f.add(m, c, true)
		}
		c.fetching = false
		f.update(c)
	}
	f.feed()
	return err
}

// plan returns how many messages to fetch from which subqueue. A customer gets what it runs in a fraction of a tick.
func (f *fair) plan() map[string]int {
	f.r.mu.Lock()
	defer f.r.mu.Unlock()
	if !f.hungry() {
		return nil
	}
	window := f.window()
	left := [drivers.Levels]int{window, window, window}
	var waiting []*customer
	for c := range f.filled {
		if !c.resting && c.returning == 0 {
			waiting = append(waiting, c)
		}
		if !c.blocked {
			left[c.level] -= len(c.held)
		}
	}
	slices.SortFunc(waiting, byTurn)
	want := map[string]int{}
	for _, c := range waiting {
		pace := max(c.starts[0], c.starts[1])
		n := 1 + min(pace/4, window/len(waiting))
		if left[c.level] <= 0 || len(c.held) > n/2 || c.blocked && pace == 0 {
			continue
		}
		want[c.name] = n
		left[c.level] -= n
		f.setFilled(c, false)
		c.fetching = true
	}
	return want
}

// tick lets go of the messages that should not stay in this host.
func (f *fair) tick() {
	r := f.r
	r.mu.Lock()
	var out []*Message
	r.backlog = slices.DeleteFunc(r.backlog, func(m *Message) bool {
		if m.alone { // all queues wait while a suspect does
			out = append(out, m)
		}
		return m.alone
	})
	for _, c := range f.customers {
		c.starts = [2]int{0, c.starts[0]}
		out = append(out, f.takeCancelled(c)...)
		// Another host may have a free slot. What waits for a limit stays, or it would only come again.
		stale := len(c.held) > 0 && time.Since(c.held[0].Received) > standbyWait
		if stale && (!c.blocked || isDirect(c.held[0]) || f.bytes >= maxHeldBytes) && f.getSubqueue(c) {
			f.giveBackHeld(c, c.name)
		}
		f.update(c)
	}
	if f.direct == 0 {
		clear(f.seen)
	}
	f.thinOut()
	f.feed()
	r.mu.Unlock()
	for _, m := range out {
		r.PutBack(m, fairTick) // it ends a cancelled message
	}
}

// takeCancelled removes the cancelled messages of a customer, and returns them.
func (f *fair) takeCancelled(c *customer) (out []*Message) {
	c.held = slices.DeleteFunc(c.held, func(m *Message) bool {
		if !m.Owner.Cancelled() {
			return false
		}
		f.countHeld(m, -1)
		m.seat.Store(nil)
		out = append(out, m)
		return true
	})
	return out
}

// KeepsBack reports whether the queue leaves messages in subqueues on purpose.
func (r *Room) KeepsBack() bool {
	f := r.fair
	if f == nil {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range f.customers {
		if c.resting || c.next != nil || len(c.held) > 0 {
			return true
		}
	}
	return len(f.filled) > 0 && !f.hungry()
}

// SetAside addresses the messages of customers with very many of them in ms to their subqueues, so that they never stand in
// front of others. It returns these subqueues. It does nothing unless the queue is fair.
func SetAside(ctx context.Context, c config.Queue, q drivers.Queue, ms []drivers.Message) (used []string, err error) {
	broker, ok := q.(drivers.Subqueues)
	if !ok || c.Fair == "" || len(ms) < bulk {
		return nil, nil
	}
	have, err := broker.ListSubqueues(ctx)
	if err != nil {
		return nil, err
	}
	places := map[string][]int{}
	for i, m := range ms {
		if out, err := m.Outgoing(""); err == nil && out.Key == "" && out.NotBefore.IsZero() {
			name := subqueueFor(c.Fair, c.Route(m.Job), m.Headers, m.Payload, out.Headers.Level())
			places[name] = append(places[name], i)
		}
	}
	for name, some := range places {
		if slices.Contains(have, name) || len(some) >= bulk && len(have)+len(used) < maxSubqueues {
			used = append(used, name)
			for _, i := range some {
				ms[i].Subqueue = name
			}
		}
	}
	return used, nil
}

// Filled notes that messages were sent to these subqueues of a fair queue.
func (r *Room) Filled(subqueues []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, name := range subqueues {
		r.fair.fill(r.fair.customer(name))
	}
}
