package schedules

import (
	"bytes"
	"context"
	"errors"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/store/cas"
)

// This file changes the store.

func isFull(err error) bool {
	return errors.Is(err, drivers.ErrQuota) || errors.Is(err, drivers.ErrFull)
}

// announce adds a change to the list, and returns its time. The caller holds busy.
func (s *store) announce(ctx context.Context, c change, relisted ...change) (at int64, err error) {
	err = cas.Retry(cas.Jitter(ctx), func() error {
		old, err := s.readList(ctx, s.bucket)
		if err != nil {
			return err
		}
		list := joinChanges(decodeList(old), relisted)
		if c.At = time.Now().UnixMicro(); len(list) > 0 {
			c.At = max(c.At, list[len(list)-1].At+1)
		}
		return cas.SwapJSON(ctx, s.bucket, []byte(changesKey), old, changeList{append(list[max(0, len(list)+1-maxChanges):], c)}, 0)
	})
	if err == nil {
		s.own = append(s.own, c)
	}
	return c.At, err
}

// change replaces a schedule by the result of edit, which gets nil for a new one, and may be called several times.
func (s *store) change(ctx context.Context, name string, edit func(old *entry) (*entry, error)) (next *entry, err error) {
	unlock, err := s.lock(ctx)
	if err != nil {
		return nil, err
	}
	defer unlock()
	if _, err := s.refreshLocked(ctx); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), storeBudget)
	defer cancel()
	err = cas.Retry(cas.Jitter(ctx), func() error {
		old, err := readEntry(ctx, s.existing, name)
		if err == nil {
			next, err = edit(old)
		}
		if err != nil {
			return err
		}
		if text, err := next.encode(); err != nil || bytes.Equal(text, next.text) { // applications often set all schedules again
			return err
		}
		if next.Revision, err = s.announce(ctx, change{Name: name}); err != nil {
			return err
		}
		return next.write(ctx, s.bucket)
	})
	if err == nil {
		s.take(name, next)
		s.keepOrWarn(false)
	}
	return next, err
}

// remove deletes a schedule, also from a store that is too full for a longer list. It leaves a schedule that has taken the name
// meanwhile, for which meant returns false.
func (s *store) remove(ctx context.Context, name string, meant func(*entry) bool) error {
	unlock, err := s.lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), storeBudget)
	defer cancel()
	e, err := readEntry(ctx, s.existing, name)
	if err != nil && !errors.Is(err, errUnreadable) {
		return err
	}
	if e != nil && !meant(e) {
		return nil
	}
	at, err := s.announce(ctx, change{Name: name, Removes: true})
	if err != nil && !isFull(err) {
		return err
	}
	s.noteRemoval(name, at)
	if err := s.bucket.Delete(ctx, keyOf(name)); err != nil && !errors.Is(err, drivers.ErrNotFound) {
		return err
	}
	s.take(name, nil)
	s.keepOrWarn(false)
	return nil
}
