package peers

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// Ends wakes the requests that wait for the end of a message. The zero value is ready to use.
type Ends struct {
	any atomic.Int32 // how many requests wait; while it is 0, Tell needs no lock

	mu      sync.Mutex
	waiting map[awaited][]chan *ledger.Row
}

// awaited is a message that a request waits for. If queue is "", it may be in any queue.
type awaited struct{ queue, id string }

// wait registers a request for a message. The channel receives the message's last run if the message ends on another
// host, and nil if it ends on this host. The caller must call leave.
func (e *Ends) wait(m awaited) (told chan *ledger.Row, leave func()) {
	told = make(chan *ledger.Row, 1)
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.waiting == nil {
		e.waiting = map[awaited][]chan *ledger.Row{}
	}
	e.waiting[m] = append(e.waiting[m], told)
	e.any.Add(1)
	return told, func() {
		e.mu.Lock()
		defer e.mu.Unlock()
		e.any.Add(-1)
		e.waiting[m] = slices.DeleteFunc(e.waiting[m], func(c chan *ledger.Row) bool { return c == told })
		if len(e.waiting[m]) == 0 {
			delete(e.waiting, m)
		}
	}
}

// Tell says that a message has ended on this host.
func (e *Ends) Tell(queue, id string) {
	e.tellRow(awaited{queue, id}, nil)
	e.tellRow(awaited{"", id}, nil)
}

func (e *Ends) tellRow(m awaited, last *ledger.Row) {
	if e.any.Load() == 0 {
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, told := range e.waiting[m] {
		select {
		case told <- last:
		default:
		}
	}
}

// ids returns the messages that requests wait for, by queue.
func (e *Ends) ids() map[string][]string {
	if e.any.Load() == 0 {
		return nil
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	ids := map[string][]string{}
	for m := range e.waiting {
		ids[m.queue] = append(ids[m.queue], m.id)
	}
	return ids
}

// Watch regularly asks the other hosts whether the awaited messages have ended, until ctx ends.
func (e *Ends) Watch(ctx context.Context, l Lookup) {
	for range clock.Every(ctx, 2*endTick) {
		var asking sync.WaitGroup // ask about all queues concurrently, so that a silent host delays them only once
		for queue, ids := range e.ids() {
			asking.Go(func() { e.ask(ctx, l, queue, ids) })
		}
		asking.Wait()
	}
}

func (e *Ends) ask(ctx context.Context, l Lookup, queue string, ids []string) {
	all, err := ask.Gather[ledger.Row](ctx, l.Peers, ask.Question{Last: ids, Queue: queue})
	if err != nil {
		l.Worker.Logger.Debug("could not ask other hosts for the ends of messages", logkey.Error, err)
	}
	for _, r := range all.Items {
		if r.Final() && (queue == "" || r.Queue == queue) { // a host of an older version ignores the queue
			e.tellRow(awaited{queue, r.ID}, &r)
		}
	}
}

// Await waits until a message has ended on any host, and returns its last run.
func (e *Ends) Await(ctx context.Context, l Lookup, queue, id string) (*ledger.Row, error) {
	told, leave := e.wait(awaited{queue, id})
	defer leave()
	passed := undone{}
	for {
		last, err := l.ended(ctx, queue, id, passed)
		if last != nil || err != nil {
			return last, err
		}
		select {
		case last := <-told:
			if last, err := passed.end(ctx, l, last); last != nil || err != nil {
				return last, err
			}
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// endTick is how often a command reads the ledger while no host runs, because a host may start meanwhile.
const endTick = 500 * time.Millisecond

// End is like Ends.Await, for a command that waits while no host runs. It polls the ledger.
func (l Lookup) End(ctx context.Context, queue, id string) (*ledger.Row, error) {
	tick := time.NewTicker(endTick)
	defer tick.Stop()
	passed := undone{}
	for {
		last, err := l.ended(ctx, queue, id, passed)
		if last != nil || err != nil {
			return last, err
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// ended returns the run that ended a message, or nil if this host's ledger has no such run.
func (l Lookup) ended(ctx context.Context, queue, id string, passed undone) (*ledger.Row, error) {
	rows, err := l.Runs(ctx, ledger.Filter{ID: id, Queue: queue, Limit: 1})
	if err != nil || len(rows) == 0 {
		return nil, err
	}
	return passed.end(ctx, l, &rows[0])
}
