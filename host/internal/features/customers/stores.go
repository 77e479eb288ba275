package customers

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/store/membership"
	"github.com/guesthand/guesthand/host/internal/store/restores"
)

// This file declares the list, and takes an erasure through all declared stores.

var older = feature.Older{Says: "goes on with the messages of paused and erased customers",
	Lacks: feature.Lacks(func(e entry) bool { return !e.Customers }),
	InUse: func(_ context.Context, s *feature.Site) bool {
		now := feature.Of[Customers](s.Parts).list.now.Load()
		return len(now.Paused) > 0 || (len(now.Erased) > 0 && time.Since(now.Erased[len(now.Erased)-1].time()) < minLife)
	}}

var stores = []feature.Store{{
	Name: "customers", Manual: "shipping/customers.md", Bucket: membership.Bucket, Keys: []string{listKind.Key},
	Bound: "504 KiB, or about 4,000 pauses and erasures", Full: "drops erasures that are over 30 days old, or else refuses",
	Remedy: "resume some customers, or wait until erasures are 30 days old", Answered: true,
	Erasure: feature.Erasing{Says: "the customer's pause ends, and its name stays with the time"},
	Restore: feature.Restoring{Says: "hosts write back the later changes, and repeat the later erasures", Repair: eraseAgain},
	Import:  feature.Importing{Says: "join the cluster's", Join: join},
	NewKey:  feature.Unencrypted, Older: older,
}}

// newErasure returns the mark for all that a customer has now.
func newErasure(customer string, l limit) mark {
	return mark{Customer: customer, At: time.Now().UnixMilli() + 1, limit: l}
}

// erasureOf returns what a mark means for the stores, if this host learns of it now.
func (c *Customers) erasureOf(m mark) *feature.Erasure {
	e := &feature.Erasure{Customer: m.Customer, At: m.time(), Limit: c.reachOf(m), Learnt: time.Now(), Workers: map[string]bool{},
		Dropped: map[[2]string]bool{}, Own: m.bySelf()}
	if m.Imported { // the customer may have returned, and have runs here
		e.Learnt = e.At
	}
	return e
}

func join(ctx context.Context, m feature.Move) error {
	importing := listKind
	importing.Merge = func(l *list, moved list, until time.Time) {
		for i := range moved.Erased {
			moved.Erased[i].Imported = true
		}
		listKind.Merge(l, moved, until)
	}
	return feature.Joining(importing)(ctx, m)
}

// eraseFirst and eraseShared go on after a failure, so that as little as possible stays.
func (c *Customers) eraseFirst(ctx context.Context, e *feature.Erasure) (err error) {
	for _, store := range c.site.Declared {
		if store.Erasure.First != nil {
			err = errors.Join(err, store.Erasure.First(ctx, c.site, e))
		}
	}
	return err
}

func (c *Customers) eraseShared(ctx context.Context, e *feature.Erasure) (err error) {
	for _, store := range c.site.Declared {
		if store.Erasure.Shared != nil {
			err = errors.Join(err, store.Erasure.Shared(ctx, c.site, e))
		}
	}
	return err
}

func (c *Customers) eraseDisk(ctx context.Context, pending []*feature.Erasure) error {
	for _, store := range c.site.Declared {
		if store.Erasure.Disk != nil {
			if err := store.Erasure.Disk(ctx, c.site, pending); err != nil {
				return err
			}
		}
	}
	return nil
}

// countHere counts what an erasure would delete on this host's disk.
func (c *Customers) countHere(ctx context.Context, customer string, l limit) (Counts, error) {
	e := c.erasureOf(newErasure(customer, l))
	e.DryRun = true
	err := c.eraseDisk(ctx, []*feature.Erasure{e})
	return Counts(e.Found), err
}

// eraseAgain deletes what a restore has brought back of erased customers. It spares what they have got since their erasures.
func eraseAgain(ctx context.Context, s *feature.Site, lost restores.Gap) error {
	c := feature.Of[Customers](s.Parts)
	if err := c.list.refresh(ctx); err != nil {
		return err
	}
	var errs []error
	for _, m := range c.list.now.Load().Erased {
		if m.time().Add(2 * hostsTime).Before(lost.From) { // the backup may be from the middle of a later one
			continue
		}
		e := c.erasureOf(m)
		e.Again, e.At = true, m.latest()
		if err := errors.Join(c.eraseFirst(ctx, e), c.eraseShared(ctx, e)); err != nil {
			errs = append(errs, fmt.Errorf("erase %s again: %w", m.Customer, err))
		}
		c.forget(m.Customer)
	}
	return cmp.Or(errs...)
}
