package cohort

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

// The results of members can fill a store. Hosts then keep the members that have ended and retry, so that no result is lost.
// Only Delete gives results up. It also takes a cohort that cannot end for lack of room, or nothing could free the store.

// A cohort counts as stuck if the store refuses a value of this size. A cohort that goes on needs room for its cancellation.
// After that, or after its timeout, it needs room to count its last members, whose results are stored in Base64.
const (
	roomToCancel = partSize
	roomToCount  = (countBytes + MaxResult) * 4 / 3
)

// checkStuck returns nil if a cohort that has not ended is stuck in a full store. Only a quota has an error of its own. A server
// without memory or disk is told from an outage by what it does: it still takes a write that needs no room.
func (s *Store) checkStuck(ctx context.Context, h *head) error {
	room := roomToCancel
	if !h.Cancelled.IsZero() || time.Now().After(h.Deadline) {
		room = roomToCount
	}
	try := func() error {
		b, parts, err := s.blobs.put(ctx, h, strings.Repeat("x", room))
		if err != nil {
			return err
		}
		s.blobs.drop(ctx, h, b, parts)
		return Refuse(drivers.ErrInvalid, "cohort %s is %s; cancel it, and delete it when it has ended", h.ID, h.state())
	}
	err := try()
	for round := 0; !errors.Is(err, drivers.ErrQuota); round++ {
		if Refused(err) || unanswered(err) || ctx.Err() != nil {
			return err
		}
		if round == fullRounds {
			break
		}
		if err := s.touchHead(ctx, h); err != nil {
			return fmt.Errorf("test whether the store is full: %v", err) // a conflict must not read as ErrNotFound
		}
		err = try()
	}
	return nil
}

// fullRounds is how often a store must take a write that needs no room, and then refuse another, to count as full.
const fullRounds = 3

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

// abandon ends a stuck cohort as cancelled, without waiting for its running members. It leaves the closing message to Delete.
func (s *Store) abandon(ctx context.Context, known *head) (*head, error) {
	return s.heads.update(ctx, known.ID, known.ttl(), func(h *head) error {
		if h.life() != known.life() || h.Deleted {
			return Unknown(known.ID)
		}
		now := time.Now().UTC()
		h.Cancelled = cmp.Or(h.Cancelled, now)
		if h.End == nil {
			n, _ := h.counts()
			h.End = &ending{State: "cancelled", Counts: n, At: now, Claimed: now, Sent: h.Then == ""}
		}
		return nil
	})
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

// Delete removes a cohort that has ended or is stuck, with the results of its members, and returns what it was. After an error,
// some results may be gone; repeat the call.
func (s *Store) Delete(ctx context.Context, id string) (Status, error) {
	h, err := s.head(ctx, id, time.Now())
	if err != nil {
		return Status{}, err
	}
	if h.End == nil {
		if err := s.checkStuck(ctx, h); err != nil {
			return Status{}, err
		}
		// Its members must not take the room again. If even this write finds no room, it is repeated below.
		if ended, err := s.abandon(ctx, h); err == nil {
			h = ended
		}
	}
	if err := s.eachBlob(ctx, h, func(b blob) error { return s.blobs.deleteParts(ctx, h, b, 0) }); err != nil {
		return Status{}, err
	}
	if h.End == nil {
		if h, err = s.abandon(ctx, h); err != nil {
			return Status{}, err
		}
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
