// Package probe lets a store on the host's disk tell its fill and its losses to package fill.
//
// The ledger, the records and the engine cannot import fill, which depends on them. Their packages are frozen too, so their
// options get no new field. Each of them takes a logger, and so the logger carries the probe.
package probe

import (
	"log/slog"
	"sync"
)

// Probe has what a store has last said about itself. Its methods may be called concurrently.
type Probe struct {
	// Dropped counts entries that were deleted to make room, before their time was over.
	Dropped func(n int)

	mu          sync.Mutex
	used, bound int64
}

// Set notes how many bytes the store uses, and how many it may use. A bound of 0 means no limit.
func (p *Probe) Set(used, bound int64) {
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

type carrier struct {
	slog.Handler
	probe *Probe
}

// In returns a logger that writes as log does, and carries the probe. Loggers that are derived from it do not.
func (p *Probe) In(log *slog.Logger) *slog.Logger { return slog.New(carrier{log.Handler(), p}) }

// Of returns the probe that a logger carries, or else a probe that belongs to no board.
func Of(log *slog.Logger) *Probe {
	if c, ok := log.Handler().(carrier); ok {
		return c.probe
	}
	return &Probe{Dropped: func(int) {}}
}
