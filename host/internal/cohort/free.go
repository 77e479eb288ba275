package cohort

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/logkey"
)

// The results of members can fill a store. Hosts then keep the members that have ended and retry, so that no result is lost.
// A cohort that is cancelled or past its deadline drops its results instead, so that it can end and the store has room again.

// fullRounds is how often a store must take a write that needs no room, and then refuse a change, to count as full.
const fullRounds = 3

// orShed calls change. If that fails because the store is full, and givenUp accepts the head, orShed drops the cohort's results,
// and calls change once more.
//
// Only a quota has an error of its own. A server without memory or disk is told from an outage by what it does: it answers,
// and it still takes writes that need no room.
func (s *Store) orShed(ctx context.Context, known *head, givenUp func(*head) bool, change func(*head) error) error {
	failed := change(known)
	if failed == nil || Refused(failed) || ctx.Err() != nil {
		return failed
	}
	h, err := s.head(ctx, known.ID, time.Now())
	if errors.Is(err, drivers.ErrNotFound) || (err == nil && h.life() != known.life()) {
		return Unknown(known.ID)
	}
	if err != nil || !givenUp(h) {
		return failed
	}
	for range fullRounds {
		if !errors.Is(failed, drivers.ErrQuota) {
			if err := s.touchHead(ctx, h); err != nil {
				return fmt.Errorf("%w; test whether the store is full: %v", failed, err) // a conflict must not read as ErrNotFound
			}
		}
		if failed = change(h); failed == nil || Refused(failed) || ctx.Err() != nil || unanswered(failed) {
			return failed
		}
		if errors.Is(failed, drivers.ErrQuota) {
			break
		}
	}
	if h, err = s.shed(ctx, h); err != nil {
		return errors.Join(failed, err)
	}
	return change(h)
}

// unanswered reports whether a request has timed out or lost its connection.
func unanswered(err error) bool {
	return errors.As(err, new(net.Error)) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
}

// touchHead writes a head again as it is, which needs no room.
func (s *Store) touchHead(ctx context.Context, h *head) error {
	c := s.heads.cell(h.ID)
	if err := c.lock(ctx); err != nil {
		return err
	}
	defer c.unlock()
	if err := s.heads.load(ctx, h.ID, c); err != nil {
		return err
	}
	v := c.last.Load()
	if v.value.life() != h.life() {
		return Unknown(h.ID)
	}
	return s.o.Bucket.Replace(ctx, []byte(headKey(h.ID)), v.text, v.text, h.ttl())
}

// givenUp reports whether the cohort is cancelled, or its time is over.
func (h *head) givenUp() bool { return !h.Cancelled.IsZero() || time.Now().After(h.Deadline) }

func always(*head) bool { return true }

// shed drops the stored results of a cohort, and notes in the head that later results are dropped too.
func (s *Store) shed(ctx context.Context, h *head) (*head, error) {
	s.shedding.Lock()
	defer s.shedding.Unlock()
	if err := s.eachBlob(ctx, h, func(b blob) error { return s.blobs.strip(ctx, h, b) }); err != nil {
		return nil, err
	}
	news := false
	h, err := s.change(ctx, h, func(h *head) error {
		news, h.Shed = !h.Shed, true
		return nil
	})
	if err == nil && news {
		s.o.Logger.Warn("the store is full, so a cohort that is cancelled or has expired gives up the results of its members", logkey.Cohort, h.ID)
	}
	return h, err
}

// eachBlob calls f for the blobs with the details of a cohort's members. It skips missing blobs.
func (s *Store) eachBlob(ctx context.Context, h *head, f func(blob) error) error {
	for index := 0; index*pageSize < h.Total; index++ {
		p, err := s.pages.read(ctx, pageName{h.life(), index}, time.Now())
		if err != nil {
			return err
		}
		seen := map[blob]bool{0: true}
		for _, e := range &p.entries {
			if seen[e.details] {
				continue
			}
			seen[e.details] = true
			if err := f(e.details); err != nil && !errors.Is(err, errNoBlob) {
				return err
			}
		}
	}
	return nil
}

// Delete removes a cohort that has ended, with the results of its members, and returns what it was. After an error, some
// results may be gone; repeat the call.
func (s *Store) Delete(ctx context.Context, id string) (Status, error) {
	h, err := s.head(ctx, id, time.Now())
	if err != nil {
		return Status{}, err
	}
	if h.End == nil {
		return Status{}, Refuse(drivers.ErrInvalid, "cohort %s is %s; cancel it, and delete it when it has ended", id, h.state())
	}
	if err := s.eachBlob(ctx, h, func(b blob) error { return s.blobs.deleteParts(ctx, h, b, 0) }); err != nil {
		return Status{}, err
	}
	// A full store may have blocked the closing message, and another cohort may wait for that message.
	if !h.End.Sent {
		if err := s.sendClosing(ctx, h); err != nil {
			return Status{}, err
		}
	}
	for _, u := range h.Unsent {
		if err := s.resume(ctx, h, u); err != nil {
			return Status{}, err
		}
	}
	if err := s.removeHead(ctx, h); err != nil {
		return Status{}, err
	}
	errs := []error{s.index.delist(ctx, h.listed()), s.blobs.deleteParts(ctx, h, h.Closing, 0)}
	for index := 0; index*pageSize < h.Total; index++ {
		errs = append(errs, s.pages.remove(ctx, pageName{h.life(), index}))
		if h.Hold {
			errs = append(errs, s.replays.remove(ctx, pageName{h.life(), index}))
		}
	}
	return h.status(), errors.Join(errs...)
}

// removeHead leaves a mark in place of a cancelled cohort, because its delayed members must not run when they are due.
func (s *Store) removeHead(ctx context.Context, h *head) error {
	if h.Cancelled.IsZero() {
		return s.heads.remove(ctx, h.ID)
	}
	_, err := s.heads.update(ctx, h.ID, h.ttl(), func(found *head) error {
		if found.life() != h.life() {
			return Unknown(h.ID)
		}
		found.Deleted, found.Closing = true, 0
		return nil
	})
	return err
}

func (l life) markKey() []byte { return []byte(l.key("cancelled", "1")) }

// moveMark stores the mark of a deleted cohort under a key of its own, before a new cohort with the same id replaces the head.
func (s *Store) moveMark(ctx context.Context, mark *head) error {
	text, err := mark.Cancelled.MarshalText()
	if err != nil {
		return err
	}
	return s.o.Bucket.Put(ctx, mark.life().markKey(), text, mark.ttl())
}

// arriveWithoutHead is Arrive for a member whose cohort is gone. The member runs, unless a moved mark says that it was cancelled.
func (s *Store) arriveWithoutHead(ctx context.Context, r Ref, d *drivers.Delivery) (State, error) {
	ctx, cancel := context.WithTimeout(ctx, readTime)
	defer cancel()
	text, err := s.o.Existing.Get(ctx, r.markKey())
	if errors.Is(err, drivers.ErrNotFound) {
		return Waiting, nil
	}
	var cancelled time.Time
	if err == nil {
		err = cancelled.UnmarshalText(text)
	}
	if err != nil || !r.stoppedBy(cancelled, d) {
		return Waiting, err
	}
	return Cancelled, nil
}
