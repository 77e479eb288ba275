package shipping

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/features/deploys/catalog"
	"github.com/guesthand/guesthand/host/internal/features/deploys/modules"
	"github.com/guesthand/guesthand/host/internal/features/deploys/pieces"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
	"github.com/guesthand/guesthand/host/internal/store/cas"
)

// This file divides the room for modules among customers. A customer's modules may take as much as stays free. So one customer
// gets half of the room at most, and a smaller one finds room after it. At that share, its old versions give way to a new one.

const (
	// smallFix is how many bytes of its own a serving job may have even beyond its customer's share.
	smallFix = 256 << 10
	// collectPatience is how long a deploy that needs room waits for other changes. It cannot collect pieces until they end.
	collectPatience = 3 * time.Second
)

// CheckModuleSize refuses a module that is too large for a plan.
func CheckModuleSize(plan config.Plan, size int64) error {
	if plan.MaxModule == 0 || size <= plan.MaxModule {
		return nil
	}
	return fail(ErrRefused, "the module has %d bytes, but max_module of the plan %s allows %s", size, plan.Handler.Plan,
		config.FormatSize(uint64(plan.MaxModule)))
}

// checkNewModule is CheckModuleSize, unless the job has the module already. So a lower bound keeps no handler from new settings.
func (s *Shipper) checkNewModule(up spooled, r record.Record, owner ownership.Owner) error {
	if slices.ContainsFunc(r.Versions, func(v record.Version) bool { return v.Digest == up.digest && v.Owner == owner.ID }) {
		return nil
	}
	return CheckModuleSize(s.config().Plans[owner.Plan], up.size)
}

// ownShare is a refusal at a customer's own share. The store still has room for others, so its gauge does not count that.
type ownShare struct{ error }

func (e ownShare) Unwrap() error { return e.error }

// keySet has the keys of pieces.
type keySet = map[string]bool

// holding is what a customer has in the store of modules, together with a new version.
type holding struct {
	others []record.Record   // of the customer's other jobs
	keys   map[string]keySet // by the id of a content
	sizes  map[string]int64  // of all these pieces
	absent int64             // the bytes of the pieces that the store does not have yet
	free   int64             // the bytes that the store has left
}

// addsToPlan reports whether a change gives a plan's handler a new version.
func addsToPlan(before, next record.Record) bool {
	isNew := func(v record.Version) bool { return !slices.ContainsFunc(before.Versions, v.Same) }
	return next.Owner.Exists() && slices.ContainsFunc(next.Versions, isNew)
}

// size returns the size of the store of modules. MaxBytes is 0 if that has no bound, or does not tell it.
func (p *publisher) size(ctx context.Context) (drivers.BucketSize, error) {
	if sizer, ok := p.contents.source.Shared.(drivers.Sizer); ok {
		if size, err := sizer.Size(ctx); !errors.Is(err, drivers.ErrUnsupported) {
			return size, err
		}
	}
	return drivers.BucketSize{}, nil
}

// measure returns the holding of next's customer.
func (p *publisher) measure(ctx context.Context, size drivers.BucketSize, before, next record.Record) (*holding, error) {
	h := &holding{keys: map[string]keySet{}, sizes: map[string]int64{}, free: size.MaxBytes - size.Bytes}
	versions := slices.Concat(before.Versions, next.Versions)
	for _, r := range p.store.catalog.All() {
		if r.Owner.Customer == next.Owner.Customer && r.Job != next.Job {
			h.others = append(h.others, r)
			versions = append(versions, r.Versions...)
		}
	}
	source := p.contents.source
	for _, id := range slices.Compact(slices.Sorted(slices.Values(record.IDs(versions...)))) {
		keys, err := pieces.Source{Own: source.Own, Shared: source.Shared}.Keys(ctx, []string{id})
		if err != nil {
			return nil, err
		}
		h.keys[id] = keys
	}
	for key := range h.keysOf(versions...) {
		piece, err := cas.Read(ctx, source.Shared, []byte(key))
		if err == nil && piece == nil {
			piece, err = cas.Read(ctx, p.contents.own, []byte(key))
			h.absent += int64(len(piece))
		}
		if err != nil {
			return nil, err
		}
		h.sizes[key] = int64(len(piece))
	}
	return h, nil
}

func (h *holding) keysOf(versions ...record.Version) keySet {
	keys := keySet{}
	for _, id := range record.IDs(versions...) {
		maps.Copy(keys, h.keys[id])
	}
	return keys
}

// bytes returns the size of some pieces. It leaves out the pieces in except.
func (h *holding) bytes(keys, except keySet) (n int64) {
	for key := range keys {
		if !except[key] {
			n += h.sizes[key]
		}
	}
	return n
}

// total returns the size of all pieces, without those in except.
func (h *holding) total(except keySet) (n int64) {
	for key, size := range h.sizes {
		if !except[key] {
			n += size
		}
	}
	return n
}

// share returns how many bytes the customer may keep. What it gives up becomes free.
func (h *holding) share() int64 { return max(0, h.free+h.total(nil)-h.absent) / 2 }

func (h *holding) refusal(customer string) error {
	return ownShare{fmt.Errorf("%w: the modules of the customer %s may take only as much room as stays free for others, which is %.1f MiB",
		drivers.ErrQuota, customer, float64(h.share())/(1<<20))}
}

// checkModuleShare refuses a new version that takes its customer beyond its share. The version's pieces are in the store by then, so
// simultaneous deploys do not count on the same room.
func (p *publisher) checkModuleShare(ctx context.Context, before, next record.Record) error {
	if !addsToPlan(before, next) {
		return nil
	}
	size, err := p.size(ctx)
	if err != nil || size.MaxBytes == 0 || size.Bytes <= size.MaxBytes/2 {
		return err
	}
	h, err := p.measure(ctx, size, before, next)
	if err != nil {
		return err
	}
	versions := slices.Clone(next.Versions)
	for _, r := range h.others {
		versions = append(versions, r.Versions...)
	}
	if h.bytes(h.keysOf(versions...), nil) > h.share() {
		return h.refusal(next.Owner.Customer)
	}
	return nil
}

// oldVersion is a version that may give way.
type oldVersion struct {
	record.Version
	job string
	// rank is 0 for the version that the deploy replaces, 1 for the one to which another job would roll back, and else 2.
	rank int
}

// inUse reports whether a version of a record serves, or runs as its canary.
func inUse(r record.Record, v record.Version) bool {
	return v.Number == r.Serving || (r.Running() != nil && v.Number == r.Canary.Version)
}

// choose returns the versions that must give way so that next can be stored. It refuses next if that would not be enough.
// A token may reach only one plan, so the versions in other plans stay. So do those of durable jobs, which messages may need.
func (h *holding) choose(c *config.Config, before, next record.Record) (dropped []oldVersion, err error) {
	var old []oldVersion
	var ofOthers keySet
	kept := keySet{}
	for _, r := range append(slices.Clone(h.others), next) {
		if r.Job == next.Job {
			ofOthers = maps.Clone(kept)
		}
		for _, v := range r.Versions {
			switch {
			case inUse(r, v) || r.Owner.Plan != next.Owner.Plan || c.Handlers[r.Job].Durable != nil:
				maps.Copy(kept, h.keysOf(v))
			case r.Job == next.Job && v.Number == before.Serving:
				old = append(old, oldVersion{v, r.Job, 0})
			case r.Job != next.Job && v.Number == r.Previous():
				old = append(old, oldVersion{v, r.Job, 1})
			default:
				old = append(old, oldVersion{v, r.Job, 2})
			}
		}
	}
	own, share := h.bytes(kept, nil), h.share()
	if own > share && !h.isFix(before, next, ofOthers) {
		return nil, h.refusal(next.Owner.Customer)
	}
	slices.SortStableFunc(old, func(a, b oldVersion) int { return cmp.Or(a.rank-b.rank, b.Left.Compare(a.Left), b.Number-a.Number) })
	for _, v := range old {
		keys := h.keysOf(v.Version)
		if more := h.bytes(keys, kept); more > 0 && own+more > share {
			dropped = append(dropped, v)
		} else {
			own += more
			maps.Copy(kept, keys)
		}
	}
	used := slices.DeleteFunc(slices.Clone(before.Versions), func(v record.Version) bool { return !inUse(before, v) })
	maps.Copy(kept, h.keysOf(used...)) // these stay until the new version is stored
	if h.absent > 0 && h.absent > h.free+h.total(kept) {
		return nil, drivers.ErrQuota
	}
	return dropped, nil
}

// isFix reports whether next's new version is small, or no larger than the one that it replaces. Such a version passes beyond the
// share, which the deploys of others can shrink below what serves already. The customer has the pieces in ofOthers anyway.
func (h *holding) isFix(before, next record.Record, ofOthers keySet) bool {
	serving, ok := before.Version(before.Serving)
	if !ok {
		return false
	}
	added, _ := next.Version(changeOf(next).Version)
	keys, replaced := h.keysOf(added), h.keysOf(serving)
	if next.Running() != nil && h.bytes(keys, replaced) > smallFix { // a canary replaces nothing yet
		return false
	}
	return h.bytes(keys, ofOthers) <= max(smallFix, h.bytes(replaced, ofOthers))
}

// publishInShare is publish for a plan's new version that has found no room. It returns how many old versions have given way.
func (p *publisher) publishInShare(ctx context.Context, before record.Record, next *record.Record) (gone int, err error) {
	if err := p.makingRoom.Acquire(ctx, 1); err != nil { // two deploys must not count on the same room
		return 0, err
	}
	defer p.makingRoom.Release(1)
	p.collectSoon(ctx) // no version should give way to pieces that nothing needs
	size, err := p.size(ctx)
	if err != nil {
		return 0, err
	}
	if size.MaxBytes == 0 {
		return 0, p.publish(ctx, before, next, false)
	}
	h, err := p.measure(ctx, size, before, *next)
	if err != nil {
		return 0, err
	}
	dropped, err := h.choose(p.config(), before, *next)
	if err != nil {
		return 0, err
	}
	isDropped := func(job string, v record.Version) bool {
		return slices.ContainsFunc(dropped, func(old oldVersion) bool { return old.job == job && old.Same(v) })
	}
	next.Versions = slices.DeleteFunc(next.Versions, func(v record.Version) bool { return isDropped(next.Job, v) })
	// With room for the upload, the job's own versions go in the same change that brings the new one.
	if h.absent > h.free-smallFix {
		if before, err = p.drop(ctx, before, func(v record.Version) bool { return !slices.ContainsFunc(next.Versions, v.Same) }); err != nil {
			return 0, err
		}
	}
	for _, r := range h.others {
		if _, err := p.drop(ctx, r, func(v record.Version) bool { return isDropped(r.Job, v) }); err != nil {
			return 0, err
		}
	}
	if h.absent > h.free-smallFix {
		p.collectSoon(ctx)
	}
	return len(dropped), p.publish(ctx, before, next, false)
}

// drop removes versions that are not in use from a record in the store, unless that has changed. It returns the new record.
func (p *publisher) drop(ctx context.Context, r record.Record, goes func(record.Version) bool) (record.Record, error) {
	next := r.Clone()
	next.Versions = slices.DeleteFunc(next.Versions, func(v record.Version) bool { return goes(v) && !inUse(r, v) })
	if len(next.Versions) == len(r.Versions) {
		return r, nil
	}
	err := p.store.modules.Change(ctx, record.IDs(r.Versions...), func(ctx context.Context) error {
		// This is not an operator's change of the job, so it must not win against one that a restored store has lost.
		return p.store.catalog.Change(ctx, r.Job, catalog.Hosts, replaceWith(r.Revision, next))
	})
	next.Revision++ // as catalog.Hosts does
	return next, err
}

// collectSoon collects, and waits a little for changes that are in the way. A deploy may still fit if that fails.
func (p *publisher) collectSoon(ctx context.Context) {
	err := p.collect(ctx)
	for began := time.Now(); errors.Is(err, modules.ErrBusy) && time.Since(began) < collectPatience && clock.Sleep(ctx, tick/10); {
		err = p.collect(ctx)
	}
	if err != nil {
		p.log.Debug("could not delete unneeded pieces before a deploy", logkey.Error, err)
	}
}
