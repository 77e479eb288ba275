// Package probe lets a store on the host's disk tell its fill and its losses to package fill. It is a package of its own, so that the
// engine does not depend on Prometheus.
package probe

import "sync"

// Probe has what a store on the host's disk has last said about itself. Its methods may be called concurrently. On a nil Probe, Set
// and Dropped do nothing.
type Probe struct {
	// OnDropped gets the argument of Dropped. It may be nil.
	OnDropped func(n int)

	mu          sync.Mutex
	used, bound int64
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
