package fill

import (
	"context"
	"sync"

	"github.com/guesthand/guesthand/drivers"
)

// Probe has what a store on the host's disk has last said about itself. Its methods may be called concurrently. On a nil Probe, Set
// and Dropped do nothing.
type Probe struct {
	// OnDropped gets the argument of Dropped. It may be nil.
	OnDropped func(n int)

	mu          sync.Mutex
	used, bound int64
}

// Probe adds a store that measures itself.
func (b *Board) Probe(s Store) *Probe {
	p := &Probe{}
	s.Measure = func(context.Context) (size drivers.BucketSize, _ error) {
		size.Bytes, size.MaxBytes = p.Get()
		return size, nil
	}
	p.OnDropped = b.Add(s).Dropped
	return p
}

// Set notes how many bytes the store uses, and how many it may use. A bound of 0 means no limit.
func (p *Probe) Set(used, bound int64) {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.used, p.bound = used, bound
}

// Get returns the arguments of the last Set.
func (p *Probe) Get() (used, bound int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.used, p.bound
}

// Dropped counts entries that were deleted to make room, before their time was over.
func (p *Probe) Dropped(n int) {
	if p != nil && p.OnDropped != nil {
		p.OnDropped(n)
	}
}
