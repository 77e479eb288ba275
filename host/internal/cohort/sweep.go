package cohort

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/logkey"
)

const (
	// A host sweeps every busyTick while it knows of an unfinished cohort, and otherwise every idleTick.
	busyTick = 2 * time.Second
	idleTick = 30 * time.Second
	// sweepSize is how many cohorts a sweep visits in turn, beside the ones whose time is over.
	sweepSize = 50
	sweepTime = time.Minute
	// openTime is how long a cohort may be in the index without a head.
	openTime = time.Hour
)

// Run ends cohorts whose time is over, and sends what dead hosts have left unsent, until ctx ends.
func (s *Store) Run(ctx context.Context) {
	tick := time.NewTicker(busyTick)
	defer tick.Stop()
	var last time.Time
	failed := false
	for round := 0; ; round++ {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		if !s.active.Swap(false) && time.Since(last) < idleTick {
			continue
		}
		last = time.Now()
		err := s.sweep(ctx, round)
		if err != nil && !failed && s.used.Load() && ctx.Err() == nil {
			s.o.Logger.Warn("unfinished cohorts may not end in time", logkey.Error, err)
		}
		failed = err != nil
	}
}

func (s *Store) sweep(ctx context.Context, round int) (first error) {
	ctx, cancel := context.WithTimeout(ctx, sweepTime)
	defer cancel()
	index, err := s.index(ctx)
	if err != nil || len(index.Open) == 0 {
		return err
	}
	rounds := len(index.Open)/sweepSize + 1
	for i, l := range index.Open {
		if i%rounds == round%rounds || time.Now().UnixMilli() > l.Deadline {
			first = cmp.Or(first, s.visit(ctx, l))
		}
	}
	return cmp.Or(first, s.o.Ready(ctx))
}

func (s *Store) visit(ctx context.Context, l listed) error {
	h, err := s.head(ctx, l.ID, time.Now())
	switch missing := errors.Is(err, drivers.ErrNotFound); {
	case missing && time.Since(time.UnixMilli(l.Opened)) < openTime:
		return nil
	case missing, err == nil && h.finished():
		return s.retire(ctx, l.ID)
	case err != nil:
		return err
	case h.End == nil && len(h.Unsent) == 0 && time.Now().Before(h.Deadline):
		return nil
	}
	var left []unsent
	h, err = s.change(ctx, h, func(h *head) error {
		left = nil
		for i, u := range h.Unsent {
			if time.Since(u.Claimed) > claimTime {
				h.Unsent[i].Claimed = time.Now().UTC()
				left = append(left, u)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	for _, u := range left {
		err = cmp.Or(err, s.resume(ctx, h, u))
	}
	return err
}
