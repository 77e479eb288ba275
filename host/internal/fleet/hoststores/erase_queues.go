package hoststores

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config/jobfrom"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/dead"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/fleet/peers"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
)

// eachQueue returns a feature.Erasing.Shared that goes on after a failure, so that as little as possible stays.
func eachQueue(erase func(context.Context, *feature.Site, *stage.Queue, *feature.Erasure) error) func(
	context.Context, *feature.Site, *feature.Erasure) error {
	return func(ctx context.Context, s *feature.Site, e *feature.Erasure) (failed error) {
		for _, q := range QueuesIn(s, e.Limit) {
			if err := erase(ctx, s, q, e); err != nil {
				failed = errors.Join(failed, fmt.Errorf("queue %s: %w", q.Name, err))
			}
		}
		return failed
	}
}

// QueuesIn returns the queues that have a job within a limit.
func QueuesIn(s *feature.Site, limit api.Caller) (some []*stage.Queue) {
	all := s.Host.Worker().StageQueues()
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if limit.Touches(name) {
			some = append(some, all[name])
		}
	}
	return some
}

func eraseWaiting(ctx context.Context, s *feature.Site, q *stage.Queue, e *feature.Erasure) error {
	const later = "the broker of queue %s cannot list or delete all waiting messages; hosts drop those of the customer on delivery"
	driver, err := s.Queue(ctx, q.Name)
	if err != nil {
		return err
	}
	lister, lists := jobfrom.Lister(q.Config().JobFrom, driver)
	if !lists {
		e.Note(later, q.Name)
		return nil
	}
	meant := func(d *drivers.Delivery) bool { return e.HasMessage(q, d) }
	var failed error
	visit := func(m *drivers.Listed) bool {
		// A list has only the beginning of a payload, which may not name the customer.
		unsure := q.Host.Past.Unsure(q.Host.Config(), q.Config(), m)
		if !unsure && !meant(&m.Delivery) {
			return true
		}
		if !unsure && e.DryRun {
			e.Found.Waiting++
			return true
		}
		finder := lister.At(m.Entry, meant)
		act := s.Parts.Canceller(q.Name, driver, finder).DropWaiting
		if e.DryRun {
			act = finder.FindWaiting
		}
		found, err := act(ctx, m.ID)
		e.Found.Waiting += len(found)
		switch {
		case errors.Is(err, drivers.ErrUnsupported):
			e.Note(later, q.Name)
		case errors.Is(err, drivers.ErrNotFound): // a host has it, and drops it
		case err != nil:
			failed = err
		case !e.DryRun:
			e.Dropped[[2]string{m.Job, m.ID}] = true
			s.Host.Worker().Cancelled(q.Name, found) // for their cohorts and journals
		}
		return failed == nil
	}
	for _, delayed := range []bool{true, false} { // in the order in which messages move
		if err := peers.Scan(ctx, q.Config().JobFrom, driver, delayed, visit); errors.Is(err, drivers.ErrUnsupported) {
			e.Note(later, q.Name)
		} else if err != nil || failed != nil {
			return errors.Join(err, failed)
		}
	}
	return nil
}

// EachLetter calls visit for each dead letter of a queue, also as a message. It returns what changes the letters.
func EachLetter(ctx context.Context, s *feature.Site, queue string, visit func(drivers.DeadLetter, *drivers.Delivery) error) (
	drivers.DeadLetters, error) {
	letters, err := s.Host.Leftovers.Dead(ctx, queue)
	if err != nil {
		return nil, err
	}
	var failed error
	err = dead.Read(ctx, letters, "", func(l drivers.DeadLetter) bool {
		failed = visit(l, &drivers.Delivery{ID: l.ID, Job: l.Job, Headers: l.Headers, Payload: l.Payload, EnqueuedAt: l.Enqueued})
		return failed == nil
	})
	return letters, errors.Join(err, failed)
}

func eraseDead(ctx context.Context, s *feature.Site, q *stage.Queue, e *feature.Erasure) error {
	var entries []string
	letters, err := EachLetter(ctx, s, q.Name, func(l drivers.DeadLetter, d *drivers.Delivery) error {
		if !e.HasMessage(q, d) {
			return nil
		}
		entries = append(entries, l.Entry)
		if e.DryRun {
			return nil
		}
		return s.Host.Leftovers.EraseJournal(ctx, q.Name, l) // first, because only the letter leads to it
	})
	if errors.Is(err, drivers.ErrUnsupported) {
		e.Note("the broker of queue %s cannot list its dead letters; delete those of the customer there", q.Name)
		return nil
	}
	if !q.Info.Caps.BrowseDead {
		e.Note("the broker of queue %s may show only a part of its dead letters; repeat the erasure until it finds none", q.Name)
	}
	e.Found.Dead += len(entries)
	for i := 0; i < len(entries) && err == nil && !e.DryRun; i++ {
		if err = letters.DropDead(ctx, entries[i]); errors.Is(err, drivers.ErrNotFound) {
			err = nil
		}
	}
	return err
}
