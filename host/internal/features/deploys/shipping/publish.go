package shipping

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/features/deploys/catalog"
	"github.com/guesthand/guesthand/host/internal/features/deploys/modules"
	"github.com/guesthand/guesthand/host/internal/features/deploys/pieces"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
)

// publisher stores the changes of commands, and keeps the modules in the store complete and free of unneeded pieces.
type publisher struct {
	config   func() *config.Config
	log      *slog.Logger
	store    *store
	history  *history
	contents *contents

	gauges      *gauges
	clearValues func(ctx context.Context, job, bucket string) error

	makingRoom *semaphore.Weighted // has one unit, for publishInShare

	collectDue, searchDue atomic.Bool
	// Only the chores use these.
	collections, searches pacer
	asked                 time.Time

	mu   sync.Mutex
	lost map[string]bool // jobs whose modules the store may have lost
	// outdated has by job the record.Record that a backup has brought back, with its modules and its owner's values.
	outdated sync.Map
}

// apply edits the record r, unless another change was faster. With [store] handlers, the result goes to the store, even if r
// describes files. So a job's first deploy takes the earlier versions of this host along.
func (p *publisher) apply(ctx context.Context, r record.Record, deployed bool, edit func(*record.Record)) (Change, error) {
	next := r.Clone()
	if p.store == nil {
		edit(&next)
		return changeOf(next), p.history.change(ctx, r.Job, replaceWith(r.Revision, next))
	}
	before := r
	if !deployed {
		var known bool
		before, known = p.store.catalog.Get(r.Job)
		if known && !before.UsesFile {
			return Change{}, errFaster(r.Job)
		}
		next = adopt(before, r)
	}
	edit(&next)
	gone := 0
	err := p.publish(ctx, before, &next, true)
	switch {
	case !errors.Is(err, drivers.ErrQuota):
	case addsToPlan(before, next):
		gone, err = p.publishInShare(ctx, before, &next)
	case p.collect(ctx) == nil: // that may have made room
		err = p.publish(ctx, before, &next, true)
	}
	p.collectLater()
	if errors.Is(err, drivers.ErrQuota) || errors.Is(err, drivers.ErrFull) {
		if err := p.collect(ctx); err != nil { // messages may need that room at once
			p.log.Debug("could not delete the pieces of a refused version yet", logkey.Job, r.Job, logkey.Error, err)
		}
		if !errors.As(err, new(ownShare)) {
			p.gauges.modules.Refused(1)
		}
		err = fail(drivers.ErrQuota, "the store has no room for this version of %s (%v); remove jobs that are not needed, raise "+
			"handlers_max under [store], or give the broker more room, of which modules get an eighth", r.Job, err)
	}
	done := changeOf(next)
	if gone > 0 {
		done.Warning = fmt.Sprintf("the customer has reached its share of the room for modules, so it has lost %d of its old versions", gone)
	}
	return done, err
}

// adopt returns the record for the store of a job that files have served. stored is what the store has of earlier deploys.
func adopt(stored, files record.Record) record.Record {
	next := files.Clone()
	next.Canary = nil
	for _, v := range slices.Backward(stored.Versions) { // durable messages need these
		if !slices.ContainsFunc(next.Versions, v.Same) {
			next.Last++
			v.Number = next.Last
			next.Versions = slices.Insert(next.Versions, 0, v)
		}
	}
	return next
}

func errFaster(job string) error {
	return fail(ErrConflict, "another deploy or change of %s was faster, so this one was not made; see: guesthand versions %[1]s", job)
}

func replaceWith(revision int64, next record.Record) func(*record.Record) error {
	return func(now *record.Record) error {
		if now.Revision != revision {
			return errFaster(next.Job)
		}
		*now = next.Clone()
		return nil
	}
}

// publish replaces the record before in the store. It first copies the modules there that next needs. It removes earlier versions
// from next that are damaged, grant access, or have no room. checkShare is false if the caller has checked the customer's share.
func (p *publisher) publish(ctx context.Context, before record.Record, next *record.Record, checkShare bool) error {
	var required, optional, dropped []record.Version
	for _, v := range slices.Backward(next.Versions) {
		if c := next.Running(); v.Number == next.Serving || (c != nil && v.Number == c.Version) {
			required = append(required, v) // also if the store should have it, so that a deploy repairs damage
		} else if !slices.ContainsFunc(before.Versions, v.Same) {
			optional = append(optional, v)
		}
	}
	for _, v := range before.Versions {
		if !slices.ContainsFunc(next.Versions, func(w record.Version) bool { return w.Same(v) && w.Module == v.Module }) {
			dropped = append(dropped, v)
		}
	}
	return p.store.modules.Change(ctx, record.IDs(slices.Concat(required, optional, dropped)...), func(ctx context.Context) error {
		for _, v := range required {
			if err := p.upload(ctx, next.Job, v); err != nil {
				return err
			}
		}
		for _, v := range optional {
			switch err := p.upload(ctx, next.Job, v); {
			case errors.Is(err, drivers.ErrQuota), errors.Is(err, pieces.ErrMissing), errors.Is(err, ErrRefused):
				p.log.Warn("an earlier version stays on this host, and cannot be rolled back to", logkey.Job, next.Job,
					logkey.Digest, v.Digest, logkey.Error, err)
				next.Versions = slices.DeleteFunc(next.Versions, v.Same)
			case err != nil:
				return err
			}
		}
		if checkShare {
			if err := p.checkModuleShare(ctx, before, *next); err != nil {
				return err
			}
		}
		return p.store.catalog.Change(ctx, next.Job, catalog.Operator, p.replaceIfRoom(before.Revision, *next))
	})
}

// upload copies a version to the store.
func (p *publisher) upload(ctx context.Context, job string, v record.Version) error {
	module, sidecar, err := p.contents.read(ctx, v)
	if err != nil {
		return err
	}
	if v.Owner == "" && checkHarmless(job, sidecar) != nil { // the error could quote a secret
		return fail(ErrRefused, "the sidecar of version %d grants access, which a version in the store cannot do", v.Number)
	}
	if err := pieces.Cut(module).Put(ctx, p.contents.source.Shared); err != nil || v.Sidecar == "" {
		return err
	}
	return pieces.Cut(sidecar).Put(ctx, p.contents.source.Shared)
}

func (p *publisher) restoreLater(r record.Record) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lost[r.Job] = true
}

func (p *publisher) noteOutdated(r record.Record) { p.outdated.Store(r.Job, r) }

// dropOutdated deletes what only a record from a backup has needed. That record may be of a customer who has been erased since.
func (p *publisher) dropOutdated(ctx context.Context, now record.Record) error {
	found, ok := p.outdated.Load(now.Job)
	if !ok {
		return nil
	}
	old := found.(record.Record)
	defer p.collectLater()
	err := p.store.modules.Change(ctx, record.IDs(old.Versions...), func(ctx context.Context) error {
		if old.Owner.Exists() && old.Owner.ID != now.Owner.ID {
			return p.clearValues(ctx, old.Job, old.Owner.Bucket())
		}
		return nil
	})
	if err == nil {
		p.outdated.Delete(now.Job)
	}
	return err
}

func (p *publisher) takeRestores() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	defer clear(p.lost)
	return slices.Sorted(maps.Keys(p.lost))
}

// restore copies the versions of a record to a store that had lost the record. Other hosts may have the versions that this one lacks.
func (p *publisher) restore(ctx context.Context, job string) error {
	r, _ := p.store.catalog.Get(job)
	if err := p.dropOutdated(ctx, r); err != nil {
		return err
	}
	if r.Serving == 0 && r.Owner.Exists() { // a backup has brought back the values of the removed handler too
		return p.clearValues(ctx, job, r.Owner.Bucket())
	}
	defer p.collectLater() // or the list of loose ends would grow with each job and each try
	return p.store.modules.Change(ctx, record.IDs(r.Versions...), func(ctx context.Context) error {
		serving, _ := r.Version(r.Serving)
		for _, v := range slices.Backward(append(r.Versions, serving)) {
			if v.Number == 0 {
				continue
			}
			if err := p.upload(ctx, job, v); err != nil && !errors.Is(err, pieces.ErrMissing) {
				return fmt.Errorf("write job %s back to the store: %w", job, err)
			}
		}
		return nil
	})
}

// findLostModules asks for a restore of each job with a module that the store lacks, and that this host can complete. The host that
// wrote a record back may never have had all its modules, and a broker may evict pieces without their record.
func (p *publisher) findLostModules(ctx context.Context) error {
	if p.store == nil {
		return nil
	}
	records := p.store.catalog.All()
	if len(records) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, searchBudget)
	defer cancel()
	p.searches.rest(len(idsOf(records)))
	stored, err := pieces.Stored(ctx, p.contents.source.Shared)
	if errors.Is(err, drivers.ErrUnsupported) { // then only the host that writes a record back restores modules
		return nil
	}
	own, ownErr := p.contents.own.Keys()
	if err = errors.Join(err, ownErr); err != nil {
		return err
	}
	onDisk := func(key string) bool { _, found := slices.BinarySearch(own, key); return found }
	for _, r := range records {
		for _, v := range r.Versions {
			if !onDisk(v.Module) {
				continue
			}
			keys, err := pieces.Source{Own: p.contents.own}.Keys(ctx, record.IDs(v))
			if err != nil {
				return err
			}
			lost := slices.DeleteFunc(slices.Collect(maps.Keys(keys)), func(key string) bool { return stored[key] })
			if len(lost) > 0 && !slices.ContainsFunc(lost, func(key string) bool { return !onDisk(key) }) {
				p.restoreLater(r)
				break
			}
		}
	}
	return nil
}

const (
	// askEvery is the least time between two reports of a module that this host cannot read.
	askEvery = 15 * time.Second
	// searchBudget is how long the search for lost modules may take.
	searchBudget = 5 * time.Minute
)

// repair asks the other hosts for the modules that this one has missed, and looks for the modules that others have missed.
func (p *publisher) repair(ctx context.Context) (err error) {
	if p.store == nil {
		return nil
	}
	if time.Since(p.asked) > askEvery && p.contents.missed.Swap(false) {
		p.asked = time.Now()
		err = p.store.catalog.ReportLoss(ctx)
	}
	if !p.searches.resting() && p.searchDue.Swap(false) {
		if searchErr := p.findLostModules(ctx); searchErr != nil {
			p.searchLater()
			err = errors.Join(err, searchErr)
		}
	}
	return err
}

func (p *publisher) searchLater() { p.searchDue.Store(true) }

func (p *publisher) collectLater() { p.collectDue.Store(true) }

func (p *publisher) collect(ctx context.Context) error {
	p.contents.inUse.RLock()
	defer p.contents.inUse.RUnlock()
	return p.store.modules.Collect(ctx)
}

// tidy restores the jobs that the store has lost, and collects unneeded pieces if that is due.
func (p *publisher) tidy(ctx context.Context) (err error) {
	if p.store == nil {
		return nil
	}
	for _, job := range p.takeRestores() {
		if err == nil {
			err = p.restore(ctx, job)
		}
		if err != nil {
			p.restoreLater(record.Record{Job: job})
		}
	}
	if p.collections.resting() || !p.collectDue.Swap(false) {
		return err
	}
	p.collections.rest(len(idsOf(p.store.catalog.All())))
	collectErr := p.collect(ctx)
	if collectErr != nil {
		p.collectLater()
	}
	if errors.Is(collectErr, modules.ErrBusy) {
		return err
	}
	return errors.Join(err, collectErr)
}
