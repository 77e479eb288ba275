package schedules

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/store/cas"
)

// isLost reports whether a list lacks a change that it once had, and has not dropped for its age.
func isLost(list []change, c change) bool {
	overtaken := len(list) == maxChanges && list[0].At > c.At
	return c.At != 0 && !overtaken && !slices.Contains(list, c)
}

// joinChanges returns the changes of two lists in the order of their times.
func joinChanges(a, b []change) []change {
	return slices.Compact(slices.SortedStableFunc(slices.Values(slices.Concat(a, b)), func(x, y change) int { return cmp.Compare(x.At, y.At) }))
}

// copies returns this host's entries with the last times that it has seen.
func (s *store) copies() (all []entry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, sl := range s.slots {
		e := *sl.entry
		e.State.Last, e.State.Claim, e.State.Awaited = sl.last, nil, false // the copy lacks the end of that message
		all = append(all, e)
	}
	return all
}

// repair is called when the store lacks the last change that this host has seen, as after a restore. It makes the lost changes
// again: all that own shows, and the removals that the host remembers. A later change stays. relisted goes back into the list of changes.
// The caller holds busy.
func (s *store) repair(ctx context.Context, own []entry, relisted []change) error {
	s.log.Warn("the store has lost changes of schedules, so this host writes them back")
	own = slices.DeleteFunc(own, func(e entry) bool { return e.Revision <= s.removed[e.parsed.Name] })
	err := each(ctx, own, s.writeBack)
	if err != nil {
		return err
	}
	if err := s.removeAllAgain(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, storeBudget)
	defer cancel()
	_, err = s.announce(ctx, change{}, relisted...)
	return err
}

func (s *store) noteRemovals(list []change) {
	for _, c := range list {
		if c.Removes {
			s.noteRemoval(c.Name, c.At)
		}
	}
}

// noteRemoval remembers a removal, and forgets another one if there are too many. The caller holds busy.
func (s *store) noteRemoval(name string, at int64) {
	s.removed[name] = max(at, s.removed[name])
	for other := range s.removed {
		if len(s.removed) <= maxStored {
			break
		}
		delete(s.removed, other)
	}
}

// writeBack stores this host's copy of a schedule, unless the store has that revision or a later one.
func (s *store) writeBack(ctx context.Context, own entry) error {
	ctx, cancel := context.WithTimeout(ctx, storeBudget)
	defer cancel()
	return cas.Retry(cas.Jitter(ctx), func() error {
		stored, err := readEntry(ctx, s.bucket, own.parsed.Name)
		switch {
		case errors.Is(err, errUnreadable): // a newer host may have written it
			return nil
		case err != nil:
			return err
		case stored != nil && stored.Revision >= own.Revision:
			return nil
		}
		own.text = cmp.Or(stored, &entry{}).text // write replaces the value only if it still has this text
		return own.write(ctx, s.bucket)
	})
}

// removeAllAgain repeats the removals that this host remembers. The caller holds busy.
func (s *store) removeAllAgain(ctx context.Context) error {
	return each(ctx, slices.Collect(maps.Keys(s.removed)), s.removeAgain)
}

func (s *store) removeAgain(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, storeBudget)
	defer cancel()
	there, err := readEntry(ctx, s.bucket, name)
	if there != nil && there.Revision < s.removed[name] {
		err = s.bucket.Delete(ctx, keyOf(name))
	}
	if errors.Is(err, drivers.ErrNotFound) || errors.Is(err, errUnreadable) {
		return nil
	}
	return err
}
