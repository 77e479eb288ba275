package pool

import (
	"container/list"
	"context"
	"errors"
)

// A place is the right to one connection. Runs that have begun get theirs before messages that wait for their run, and
// those get none while the server cannot be reached.

// ErrDeadlock means that every place belongs to a run that waits for another one.
var ErrDeadlock = errors.New("each connection belongs to a run that waits for another one")

// waiter waits for a place.
type waiter struct {
	got  chan struct{}
	held int
	host bool // it is neither a message nor a run
}

// TryAdmit takes a place for a message, if there is one.
func (p *Pool) TryAdmit() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	ok := p.free > 0 && p.unreachable == nil // both lines are empty then
	if ok {
		p.free--
	}
	return ok
}

// Admit waits for a place for a message.
func (p *Pool) Admit(ctx context.Context) error { return p.wait(ctx, &p.messages, &waiter{}) }

// Take waits for a place for a run that has begun. held is how many the caller has already.
func (p *Pool) Take(ctx context.Context, held int) error {
	return p.wait(ctx, &p.runs, &waiter{held: held})
}

func (p *Pool) wait(ctx context.Context, line *list.List, w *waiter) error {
	w.got = make(chan struct{})
	p.mu.Lock()
	if p.stuck+w.held >= p.size {
		p.mu.Unlock()
		return ErrDeadlock
	}
	p.stuck += w.held
	at := line.PushBack(w)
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
		line.Remove(at)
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

// waiting counts the messages and runs without a place. It needs the lock.
func (p *Pool) waiting() int {
	n := p.messages.Len()
	for at := p.runs.Front(); at != nil; at = at.Next() {
		if !at.Value.(*waiter).host {
			n++
		}
	}
	return n
}

// handOut needs the lock.
func (p *Pool) handOut() {
	for ; p.free > 0; p.free-- {
		line := &p.runs
		if line.Len() == 0 && p.unreachable == nil {
			line = &p.messages
		}
		if line.Len() == 0 {
			return
		}
		w := line.Remove(line.Front()).(*waiter)
		p.stuck -= w.held
		close(w.got)
	}
}
