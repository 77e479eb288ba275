package worker

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/config"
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

// openFair makes the queue fair if it is configured so, or if it once was and still has messages in subqueues.
func (q *queue) openFair(ctx context.Context, c config.Queue) error {
	broker, ok := q.driver.(drivers.Subqueues)
	if !ok {
		return nil
	}
	names, err := broker.ListSubqueues(ctx)
	if c.Fair == "" && len(names) == 0 {
		return err
	}
	q.fair = newFair(q, c.Fair, broker) // after an error, run asks again and logs it
	q.fair.listed(names)
	return nil
}

// run fetches messages from subqueues until ctx ends.
func (f *fair) run(ctx context.Context) {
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
		if !f.q.mayReceive(ctx) {
			continue
		}
		err := f.fetch(ctx)
		if time.Since(listed) >= listEvery {
			listed = time.Now()
			err = errors.Join(err, f.list(ctx))
		}
		if err != nil && !failed && ctx.Err() == nil {
			f.q.log.Warn("could not read the messages that were set aside, trying again", logkey.Error, err)
		}
		failed = err != nil
		if failed {
			sleep(ctx, listEvery)
		}
	}
}

func (f *fair) list(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, fetchBudget)
	defer cancel()
	began := f.q.meters.list.Begin()
	names, err := f.broker.ListSubqueues(ctx)
	f.q.meters.list.Done(began, err)
	if err == nil {
		f.listed(names)
	}
	return err
}

func (f *fair) listed(names []string) {
	f.q.mu.Lock()
	defer f.q.mu.Unlock()
	f.subqueues = len(names)
	for _, name := range names {
		f.fill(f.customer(name))
	}
}

// fetch gets messages for the customers that are about to run out of them.
func (f *fair) fetch(ctx context.Context) error {
	q := f.q
	want := f.plan()
	if len(want) == 0 {
		return nil
	}
	// The messages of an interrupted request would count as stalled.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), fetchBudget)
	defer cancel()
	began := q.meters.fetch.Begin()
	got, err := f.broker.ReceiveFrom(ctx, want)
	q.meters.fetch.Done(began, err)
	leased := map[string][]delivery{}
	for name, received := range got {
		leased[name] = q.lease(received)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	for name := range want {
		c, ds := f.customers[name], leased[name]
		f.setFilled(c, c.filled || len(ds) > 0 || err != nil)
		for i := range ds {
			f.add(&ds[i], c, true)
		}
		c.fetching = false
		f.update(c)
	}
	f.feed()
	return err
}

// plan returns how many messages to fetch from which subqueue. A customer gets what it runs in a fraction of a tick.
func (f *fair) plan() map[string]int {
	f.q.mu.Lock()
	defer f.q.mu.Unlock()
	if !f.hungry() {
		return nil
	}
	window := f.window()
	left := window
	var waiting []*customer
	for c := range f.filled {
		if !c.resting && c.returning == 0 {
			waiting = append(waiting, c)
		}
		if !c.blocked {
			left -= len(c.held)
		}
	}
	slices.SortFunc(waiting, byTurn)
	want := map[string]int{}
	for _, c := range waiting {
		pace := max(c.starts[0], c.starts[1])
		n := 1 + min(pace/4, window/len(waiting))
		if left <= 0 || len(c.held) > n/2 || c.blocked && pace == 0 {
			continue
		}
		want[c.name] = n
		left -= n
		f.setFilled(c, false)
		c.fetching = true
	}
	return want
}

// tick lets go of the messages that should not stay in this host.
func (f *fair) tick() {
	q := f.q
	q.mu.Lock()
	var out []*delivery
	q.backlog = slices.DeleteFunc(q.backlog, func(d *delivery) bool {
		if d.alone { // all queues wait while a suspect does
			out = append(out, d)
		}
		return d.alone
	})
	for _, c := range f.customers {
		c.starts = [2]int{0, c.starts[0]}
		out = append(out, f.takeCancelled(c)...)
		// Another host may have a free slot. What waits for a limit stays, or it would only come again.
		stale := len(c.held) > 0 && time.Since(c.held[0].Received) > standbyWait
		if stale && (!c.blocked || isDirect(c.held[0]) || f.bytes >= maxStandbyBytes) && f.getSubqueue(c) {
			f.giveBackHeld(c, c.name)
		}
		f.update(c)
	}
	if f.direct == 0 {
		clear(f.seen)
	}
	f.thinOut()
	f.feed()
	q.mu.Unlock()
	for _, d := range out {
		q.putBack(d, fairTick) // it ends a cancelled message
	}
}

// takeCancelled removes the cancelled messages of a customer, and returns them.
func (f *fair) takeCancelled(c *customer) (out []*delivery) {
	c.held = slices.DeleteFunc(c.held, func(d *delivery) bool {
		if d.cancel.Load() == nil {
			return false
		}
		f.countHeld(d, -1)
		d.seat.Store(nil)
		out = append(out, d)
		return true
	})
	return out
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
			name := subqueueFor(c.Fair, c.Route(m.Job), m.Headers, m.Payload)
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

// Filled tells the worker that messages were sent to these subqueues of a fair queue.
func (w *Worker) Filled(queue string, subqueues []string) {
	for _, name := range subqueues {
		q := w.queues[queue]
		q.mu.Lock()
		q.fair.fill(q.fair.customer(name))
		q.mu.Unlock()
	}
}
