package cohort

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

// Canceller removes waiting messages from a queue, and counts the members among them as cancelled.
type Canceller struct {
	drivers.Canceller
	Queue drivers.Queue
	Name  string // of the queue
	Store *Store
}

// DropWaiting implements drivers.Canceller.
func (c Canceller) DropWaiting(ctx context.Context, id string) ([]*drivers.Delivery, error) {
	if f, ok := c.Queue.(drivers.Finder); ok && !c.Store.index.surelyUnused(ctx) {
		if err := c.countFirst(ctx, f, id); err != nil {
			return nil, err
		}
	}
	removed, err := c.Canceller.DropWaiting(ctx, id)
	if err != nil {
		return nil, err
	}
	return removed, c.count(ctx, removed, Cancelled) // a worker may have put one back just now
}

// countFirst counts a member before its removal, so that a crash cannot lose the count. But a counted member must not run.
// So it is withdrawn first, and counted only if it still waits when all hosts know that.
func (c Canceller) countFirst(ctx context.Context, f drivers.Finder, id string) error {
	members, err := c.find(ctx, f, id)
	if len(members) == 0 {
		return err
	}
	if err := c.count(ctx, members, Withdrawn); err != nil {
		return err
	}
	time.Sleep(maxAge)
	if members, err = c.find(ctx, f, id); err != nil {
		return err
	}
	if !slices.ContainsFunc(members, func(d *drivers.Delivery) bool { return d.Carry.Stalls+d.Carry.Interruptions > 0 }) {
		return c.count(ctx, members, Cancelled)
	}
	// A run may have been committed, and only a worker can find that out. The caller then cancels at the next delivery.
	if _, err := f.PromoteWaiting(ctx, id); err != nil && !errors.Is(err, drivers.ErrNotFound) {
		return err
	}
	return drivers.ErrUnsupported
}

// find returns the members with this id that no worker can have.
func (c Canceller) find(ctx context.Context, f drivers.Finder, id string) ([]*drivers.Delivery, error) {
	found, err := f.FindWaiting(ctx, id)
	if errors.Is(err, drivers.ErrNotFound) {
		return nil, nil
	}
	return slices.DeleteFunc(found, func(d *drivers.Delivery) bool {
		_, isMember := RefOf(d.Headers)
		return !isMember || (d.NotBefore.IsZero() && !c.Queue.Info().Caps.FindReady)
	}), err
}

func (c Canceller) count(ctx context.Context, ds []*drivers.Delivery, state State) error {
	var ends []End
	for _, d := range ds {
		if ref, isMember := RefOf(d.Headers); isMember {
			ends = append(ends, End{ref, state, c.Store.detailsOf(c.Name, d, "")})
		}
	}
	return errors.Join(c.Store.Count(ctx, ends)...)
}
