package chans

import "context"

// Lock is a mutex for work that calls a broker. A caller can give up waiting for it, and the clock of package synctest goes on meanwhile.
type Lock chan struct{}

// NewLock returns a free Lock.
func NewLock() Lock { return make(Lock, 1) }

// Take waits for the lock, or returns the error of ctx.
func (l Lock) Take(ctx context.Context) error {
	select {
	case l <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Release ends a successful Take.
func (l Lock) Release() { <-l }
