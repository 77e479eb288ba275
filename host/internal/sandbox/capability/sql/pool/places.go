package pool

import (
	"container/list"
	"context"
	"errors"
)

// A place is the right to use one connection of the pool. Runs in progress get places before messages that are still
// waiting to start. Waiting messages get no place while the server cannot be reached.

// ErrDeadlock means that every place belongs to a run that is waiting for a further place.
var ErrDeadlock = errors.New("each connection belongs to a run that waits for another one")

// waiter waits for a place.
type waiter struct {
	got  chan struct{}
	held int
	host bool // true if the place is for the host's own statements, not for a message or a run
}

// TryAdmit takes a place for a message that wants to start, and reports whether a place was free. It does not wait.
func (p *Pool) TryAdmit() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	// nobody is overtaken: if a place is free and the server is reachable, both queues are empty
	ok := p.free > 0 && p.unreachable == nil
	if ok {
		p.free--
	}
	return ok
}

// Admit waits until it has taken a place for a message that wants to start.
func (p *Pool) Admit(ctx context.Context) error { return p.wait(ctx, &p.messages, &waiter{}) }

// Take waits until it has taken a place for a run in progress. held is how many places the run already has.
func (p *Pool) Take(ctx context.Context, held int) error {
	return p.wait(ctx, &p.runs, &waiter{held: held})
}

func (p *Pool) wait(ctx context.Context, queue *list.List, w *waiter) error {
	w.got = make(chan struct{})
	p.mu.Lock()
	if p.stuck+w.held >= p.size {
		p.mu.Unlock()
		return ErrDeadlock
	}
	p.stuck += w.held
	at := queue.PushBack(w)
	p.handOut()
	p.mu.Unlock()
	select {
	case <-w.got:
		return nil
	case <-ctx.Done():
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	select {
	case <-w.got:
		return nil
	default:
		queue.Remove(at)
		p.stuck -= w.held
		return ctx.Err()
	}
}

// Release gives a place back.
func (p *Pool) Release() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.free++
	p.handOut()
}

// waiting returns how many messages and runs wait for a place. The caller holds p.mu.
func (p *Pool) waiting() int {
	n := p.messages.Len()
	for at := p.runs.Front(); at != nil; at = at.Next() {
		if !at.Value.(*waiter).host {
			n++
		}
	}
	return n
}

// handOut gives the free places to waiters, first to the runs in progress. The caller holds p.mu.
func (p *Pool) handOut() {
	for ; p.free > 0; p.free-- {
		queue := &p.runs
		if queue.Len() == 0 && p.unreachable == nil {
			queue = &p.messages
		}
		if queue.Len() == 0 {
			return
		}
		w := queue.Remove(queue.Front()).(*waiter)
		p.stuck -= w.held
		close(w.got)
	}
}
