package host

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/host/ledger"
	"github.com/guesthand/guesthand/host/logkey"
)

// ends wakes the requests that wait for the end of a message.
type ends struct {
	any atomic.Int32 // how many requests wait; while it is 0, tell needs no lock

	mu      sync.Mutex
	waiting map[awaited][]chan *ledger.Row
}

// awaited is a message that a request waits for. If queue is "", it may be in any queue.
type awaited struct{ queue, id string }

// wait returns a channel that gets the message's last run if it ends on another host, and nil if it ends on this one.
func (e *ends) wait(m awaited) (told chan *ledger.Row, leave func()) {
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

// tell says that a message has ended on this host.
func (e *ends) tell(queue, id string) {
	e.tellRow(awaited{queue, id}, nil)
	e.tellRow(awaited{"", id}, nil)
}

func (e *ends) tellRow(m awaited, last *ledger.Row) {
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
func (e *ends) ids() map[string][]string {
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

// watchEnds looks for the ends of these messages on the other hosts, until ctx ends.
func (h *Host) watchEnds(ctx context.Context) {
	tick := time.NewTicker(2 * endTick)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		var asking sync.WaitGroup // together, so that a silent host delays them only once
		for queue, ids := range h.ends.ids() {
			asking.Go(func() { h.askForEnds(ctx, queue, ids) })
		}
		asking.Wait()
	}
}

func (h *Host) askForEnds(ctx context.Context, queue string, ids []string) {
	all, err := gather[ledger.Row](ctx, h.Operations, question{Last: ids, Queue: queue})
	if err != nil {
		h.log.Debug("could not ask other hosts for the ends of messages", logkey.Error, err)
	}
	for _, r := range all.Items {
		if r.Final() && (queue == "" || r.Queue == queue) { // a host of an older version ignores the queue
			h.ends.tellRow(awaited{queue, r.ID}, &r)
		}
	}
}

// End implements Service.
func (h *Host) End(ctx context.Context, queue, id string) (*ledger.Row, error) {
	told, leave := h.ends.wait(awaited{queue, id})
	defer leave()
	for {
		last, err := ended(ctx, h.Operations, queue, id)
		if last != nil || err != nil {
			return last, err
		}
		select {
		case last := <-told:
			if last != nil {
				return last, nil
			}
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// endTick is how often the ledger is read while no host runs: one may start meanwhile.
const endTick = 500 * time.Millisecond

// End implements Service.
func (o *Operations) End(ctx context.Context, queue, id string) (*ledger.Row, error) {
	tick := time.NewTicker(endTick)
	defer tick.Stop()
	for {
		last, err := ended(ctx, o, queue, id)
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

// ended returns the run that ended a message on this host, or nil.
func ended(ctx context.Context, o *Operations, queue, id string) (*ledger.Row, error) {
	rows, err := o.Runs(ctx, ledger.Filter{ID: id, Queue: queue, Limit: 1})
	if err != nil || len(rows) == 0 || !rows[0].Final() {
		return nil, err
	}
	return &rows[0], nil
}
