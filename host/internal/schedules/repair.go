package schedules

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/cas"
)

// repair is called when the store lacks the last change that this host has seen, as after a restore. It makes the lost changes
// again: all that the host's copy shows, and the removals that the list had. A later change stays. The caller holds busy.
func (s *store) repair(ctx context.Context) error {
	s.log.Warn("the store has lost changes of schedules, so this host writes them back")
	s.mu.Lock()
	own := map[string]entry{}
	for name, sl := range s.slots {
		e := *sl.entry
		e.State.Last, e.State.Claim = sl.last, nil
		own[name] = e
	}
	s.mu.Unlock()
	err := each(ctx, slices.Collect(maps.Values(own)), s.writeBack)
	if err != nil {
		return err
	}
	err = each(ctx, s.seen, func(ctx context.Context, c change) error {
		if _, exists := own[c.Name]; exists || !c.Removes {
			return nil
		}
		return s.removeAgain(ctx, c)
	})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, storeBudget)
	defer cancel()
	_, err = s.announce(ctx, change{})
	return err
}

func (s *store) writeBack(ctx context.Context, own entry) error {
	ctx, cancel := context.WithTimeout(ctx, storeBudget)
	defer cancel()
	return cas.Retry(cas.Jitter(ctx), func() error {
		there, err := readEntry(ctx, s.bucket, own.parsed.Name)
		switch {
		case errors.Is(err, errUnreadable): // a newer host may have written it
			return nil
		case err != nil || there != nil && there.Revision >= own.Revision:
			return err
		case there == nil:
			own.text = nil
		default:
			own.text = there.text
		}
		return own.write(ctx, s.bucket)
	})
}

func (s *store) removeAgain(ctx context.Context, c change) error {
	ctx, cancel := context.WithTimeout(ctx, storeBudget)
	defer cancel()
	there, err := readEntry(ctx, s.bucket, c.Name)
	if there != nil && there.Revision < c.At {
		err = s.bucket.Delete(ctx, keyOf(c.Name))
	}
	if errors.Is(err, drivers.ErrNotFound) || errors.Is(err, errUnreadable) {
		return nil
	}
	return err
}
