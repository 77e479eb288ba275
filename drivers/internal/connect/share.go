package connect

import (
	"context"
	"fmt"
	"time"
)

// Share is the part of a connection pool that some kind of call may use. Thousands of handlers can write at the same
// time. If they all waited in the pool, renewals would wait behind them, and running messages would lose their leases.
type Share struct {
	calls chan struct{}
	wait  time.Duration
}

// NewShare returns a share for n calls at the same time. Further calls wait for at most wait.
func NewShare(n int, wait time.Duration) Share { return Share{make(chan struct{}, n), wait} }

// Do waits for room and calls f. It returns an error without calling f if ctx ends or the wait takes too long.
func (s Share) Do(ctx context.Context, f func() error) error {
	select {
	case s.calls <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(s.wait):
		return fmt.Errorf("no connection became free within %s", s.wait)
	}
	defer func() { <-s.calls }()
	return f()
}
