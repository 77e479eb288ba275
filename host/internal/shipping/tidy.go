package shipping

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/shipping/modules"
	"github.com/guesthand/guesthand/host/internal/shipping/pieces"
	"github.com/guesthand/guesthand/host/internal/shipping/record"
	"github.com/guesthand/guesthand/host/logkey"
)

const (
	// sharedChores is the time between two rounds of chores with [store] handlers, where other hosts show what this one has counted.
	sharedChores = 2 * time.Second
	// ownChores is that time without the key. It is also how many seconds of counts a crash can lose.
	ownChores = 15 * time.Second
	// collectEvery is how often a host looks for pieces that other hosts have left in the store when they died.
	collectEvery = 10 * time.Minute
	// lastCountsBudget is how long a host that stops tries to store its counts.
	lastCountsBudget = 2 * time.Second
)

// chores is the work that no command waits for.
type chores struct {
	sweep, collect atomic.Bool
	// storing is held for writing while usage is on its way from the meter to its bucket, so that no reader misses it.
	storing sync.RWMutex

	mu      sync.Mutex
	restore map[string]bool // jobs whose modules the store may have lost
}

func (c *chores) init() {
	c.restore = map[string]bool{}
	c.sweep.Store(true)
}

func (c *chores) sweepLater()   { c.sweep.Store(true) }
func (c *chores) collectLater() { c.collect.Store(true) }

func (c *chores) restoreLater(r record.Record) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.restore[r.Job] = true
}

func (c *chores) takeRestores() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	defer clear(c.restore)
	return slices.Sorted(maps.Keys(c.restore))
}

// tidy does the chores until ctx ends.
func (s *Shipper) tidy(ctx context.Context) {
	every := ownChores
	if s.store != nil {
		every = sharedChores
	}
	var collected time.Time
	failed := false
	for clock.Sleep(ctx, every) {
		if time.Since(collected) >= collectEvery {
			collected = time.Now()
			s.findLostModules(ctx)
			s.chores.collectLater()
		}
		err := errors.Join(s.tidyStore(ctx), s.storeAllUsage(ctx), s.sweep(ctx))
		if err != nil && !failed && ctx.Err() == nil {
			s.log.Warn("could not tidy up the versions of handlers, trying again", logkey.Error, err)
		}
		failed = err != nil
	}
}

func (s *Shipper) tidyStore(ctx context.Context) (err error) {
	if s.store == nil {
		return nil
	}
	for _, job := range s.chores.takeRestores() {
		if err == nil {
			err = s.restore(ctx, job)
		}
		if err != nil {
			s.chores.restoreLater(record.Record{Job: job})
		}
	}
	if !s.chores.collect.Swap(false) {
		return err
	}
	collectErr := s.collect(ctx)
	if collectErr != nil {
		s.chores.collectLater()
	}
	if errors.Is(collectErr, modules.ErrBusy) {
		return err
	}
	return errors.Join(err, collectErr)
}

func (s *Shipper) storeAllUsage(ctx context.Context) error {
	for _, job := range s.Usage.Jobs() {
		s.chores.storing.Lock()
		err := s.storeUsage(ctx, job)
		s.chores.storing.Unlock()
		if err != nil {
			return err
		}
	}
	return nil
}

// storeLastCounts stores what a host has counted since its last round.
func (s *Shipper) storeLastCounts(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, lastCountsBudget)
	defer cancel()
	errs := []error{s.storeAllUsage(ctx)}
	for _, name := range s.jobs.watchedNames() {
		if j, _ := s.jobs.look(name); j.record.Running() != nil {
			_, err := s.storeMessages(ctx, j)
			errs = append(errs, err)
		}
	}
	if err := errors.Join(errs...); err != nil {
		s.log.Warn("could not store the last counts of runs for the versions of handlers", logkey.Error, err)
	}
}

// sweep deletes the pieces on this host's disk that no version has.
func (s *Shipper) sweep(ctx context.Context) error {
	if !s.chores.sweep.Load() {
		return nil
	}
	s.jobs.mu.Lock()
	served := slices.Collect(maps.Values(s.jobs.served))
	s.jobs.mu.Unlock()
	if !s.disk.inUse.TryLock() { // a writer that waited would hold up all loads
		return nil
	}
	defer s.disk.inUse.Unlock()
	s.chores.sweep.Store(false)
	records := s.history.all()
	if s.store != nil {
		records = append(records, s.store.catalog.All()...)
	}
	ids := record.IDs(served...)
	for _, r := range records {
		ids = append(ids, record.IDs(r.Versions...)...)
	}
	used, err := pieces.Source{Own: s.disk.pieces}.Keys(ctx, ids)
	if err != nil {
		return err
	}
	keys, err := s.disk.pieces.Keys()
	for _, key := range keys {
		if !used[key] {
			err = errors.Join(err, s.disk.pieces.Delete(ctx, []byte(key)))
		}
	}
	return err
}
