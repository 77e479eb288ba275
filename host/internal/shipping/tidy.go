package shipping

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/drivers"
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
	// countsPerSecond is for how many jobs a host stores counts each second, on average. With more jobs in use, the counts are older.
	countsPerSecond = 16
	// restPerContent is the pause between two searches for unneeded pieces, for each module and sidecar whose list they read.
	restPerContent = 5 * time.Millisecond
)

// chores is the work that no command waits for.
type chores struct {
	sweep, collect atomic.Bool
	// storing is held for writing while usage is on its way from the meter to its bucket, so that no reader misses it.
	storing sync.RWMutex

	// Only tidy uses these fields.
	sweeps, collections pacer
	lastCounted         string // the job whose counts were stored last

	mu      sync.Mutex
	restore map[string]bool // jobs whose modules the store may have lost
}

// pacer keeps a chore that grows with the number of versions to a small share of the time.
type pacer struct{ next time.Time }

func (p *pacer) resting() bool { return time.Now().Before(p.next) }

// rest begins the pause after a chore that has gone through so many contents.
func (p *pacer) rest(contents int) { p.next = time.Now().Add(time.Duration(contents) * restPerContent) }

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
		err := errors.Join(s.tidyStore(ctx), s.storeSomeUsage(ctx, int(every.Seconds())*countsPerSecond), s.sweep(ctx))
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
	if s.chores.collections.resting() || !s.chores.collect.Swap(false) {
		return err
	}
	s.chores.collections.rest(len(idsOf(s.store.catalog.All())))
	collectErr := s.collect(ctx)
	if collectErr != nil {
		s.chores.collectLater()
	}
	if errors.Is(collectErr, modules.ErrBusy) {
		return err
	}
	return errors.Join(err, collectErr)
}

// storeSomeUsage stores the counts of durable jobs, which say what versions must stay, and of at most so many others, in turns.
func (s *Shipper) storeSomeUsage(ctx context.Context, most int) error {
	var durable, others []string
	for _, job := range s.Usage.Jobs() {
		if s.config().Handlers[job].Durable != nil {
			durable = append(durable, job)
		} else {
			others = append(others, job)
		}
	}
	slices.Sort(others)
	next, _ := slices.BinarySearch(others, s.chores.lastCounted+"\x00")
	others = slices.Concat(others[next:], others[:next])[:min(most, len(others))]
	for _, job := range append(durable, others...) {
		if ctx.Err() != nil { // the disk does not look at it
			return ctx.Err()
		}
		s.chores.lastCounted = job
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
	var errs []error
	for _, name := range s.jobs.watchedNames() {
		if j, _ := s.jobs.look(name); j.record.Running() != nil {
			_, err := s.storeMessages(ctx, j)
			errs = append(errs, err)
		}
	}
	if err := errors.Join(append(errs, s.storeSomeUsage(ctx, math.MaxInt))...); err != nil {
		s.log.Warn("could not store the last counts of runs for the versions of handlers", logkey.Error, err)
	}
}

func idsOf(records []record.Record) (ids []string) {
	for _, r := range records {
		ids = append(ids, record.IDs(r.Versions...)...)
	}
	return ids
}

// neededOnDisk returns the ids of all contents that this host must keep.
func (s *Shipper) neededOnDisk() []string {
	s.jobs.mu.Lock()
	ids := record.IDs(slices.Collect(maps.Values(s.jobs.served))...)
	s.jobs.mu.Unlock()
	ids = append(ids, idsOf(s.history.all())...)
	if s.store != nil {
		ids = append(ids, idsOf(s.store.catalog.All())...)
	}
	return ids
}

// sweep deletes the pieces on this host's disk that no version has.
func (s *Shipper) sweep(ctx context.Context) error {
	if s.chores.sweeps.resting() || !s.chores.sweep.Swap(false) {
		return nil
	}
	// Loads wait while the lock is held, so the lists of the versions that exist already are read before.
	own := pieces.Source{Own: s.disk.pieces}
	keys, err := s.disk.pieces.Keys()
	if err != nil {
		return err
	}
	early := slices.DeleteFunc(s.neededOnDisk(), func(id string) bool {
		_, onDisk := slices.BinarySearch(keys, id)
		return !onDisk
	})
	s.chores.sweeps.rest(len(early))
	used, err := own.Keys(ctx, early)
	if err != nil {
		return err
	}
	if !s.disk.inUse.TryLock() { // a writer that waited would hold up all loads
		s.chores.sweepLater()
		return nil
	}
	defer s.disk.inUse.Unlock()
	s.disk.lastKept.Store(nil)
	late, err := own.Keys(ctx, slices.DeleteFunc(s.neededOnDisk(), func(id string) bool { return used[id] }))
	if err != nil {
		return err
	}
	for _, key := range keys {
		if used[key] || late[key] {
			continue
		}
		if deleteErr := s.disk.pieces.Delete(ctx, []byte(key)); !errors.Is(deleteErr, drivers.ErrNotFound) { // a write has renamed its file
			err = errors.Join(err, deleteErr)
		}
	}
	return err
}
