package chans

import "sync"

// Mutex takes the place of a sync.Mutex that is held during calls of a broker. It is a Lock whose zero value is ready, for callers that
// never give up.
type Mutex struct {
	made sync.Once
	lock Lock
}

// Lock waits for the mutex.
func (m *Mutex) Lock() {
	m.made.Do(func() { m.lock = NewLock() })
	m.lock <- struct{}{}
}

// Unlock ends a Lock.
func (m *Mutex) Unlock() { m.lock.Release() }
