package cohort

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
)

// End is a member's new state.
type End struct {
	Ref
	State State
	Details
}

func (e *End) entry(details blob) entry { return entry{e.State, uint32(e.Replays), details} }

// Details records a member's end.
type Details struct {
	Number   int    `json:"n"` // set by Count
	ID       string `json:"i"`
	Queue    string `json:"q"`
	Job      string `json:"j"`
	Result   []byte `json:"r,omitempty"`
	TooLarge bool   `json:"l,omitempty"` // set by Count, which drops the result
	Error    string `json:"e,omitempty"`
	Copy     int64  `json:"c,omitempty"` // when the copy that has died was enqueued, in Unix milliseconds; 0: unknown
	// Sum tells two messages with one number apart; 0: unknown. A cohort that was restored to an older state than its queues
	// gives out numbers again.
	Sum uint32 `json:"s,omitempty"`
	// Customer and Sent lead an erasure to the member. Sent is in Unix milliseconds, and 0 if an older host has counted the member.
	Customer string `json:"u,omitempty"`
	Sent     int64  `json:"t,omitempty"`
	Erased   bool   `json:"x,omitempty"` // only Number is left
}

// Sum returns the Details.Sum of a member.
func Sum(d *drivers.Delivery) uint32 {
	return crc32.Update(crc32.ChecksumIEEE([]byte(d.ID)), crc32.IEEETable, d.Payload)
}

func (d *Details) size() int {
	const namesAndNumbers = 48
	return namesAndNumbers + len(d.ID) + len(d.Queue) + len(d.Job) + len(d.Result) + len(d.Error) + len(d.Customer)
}

// Count notes the states of members, and ends the cohorts that are then complete. The result has an entry for each member.
// A member whose cohort was deleted is not an error.
func (s *Store) Count(ctx context.Context, ends []End) []error {
	places := map[life][]int{}
	for i := range ends {
		places[ends[i].life] = append(places[ends[i].life], i)
	}
	errs := make([]error, len(ends))
	turns := make(chan struct{}, atOnce)
	var counting sync.WaitGroup
	for l, at := range places {
		turns <- struct{}{}
		counting.Go(func() {
			defer func() { <-turns }()
			if err := s.count(ctx, ends, at); err != nil {
				for _, i := range at {
					errs[i] = fmt.Errorf("count in cohort %s: %w", l.id, err)
				}
			}
		})
	}
	counting.Wait()
	return errs
}

// count notes the ends at these places, which belong to one cohort.
func (s *Store) count(ctx context.Context, all []End, places []int) error {
	var h *head
	began := time.Now()
	ends := make([]*End, 0, len(places))
	for _, i := range places {
		if h == nil || !h.has(all[i].Ref) {
			found, err := s.headOf(ctx, all[i].Ref, time.Time{})
			if found != nil && found.Deleted { // a restore may have brought it back
				found, err = s.headOf(ctx, all[i].Ref, began)
			}
			if err != nil {
				return err
			}
			if found == nil || found.Deleted {
				continue
			}
			h = found
		}
		ends = append(ends, &all[i])
	}
	if h == nil {
		return nil
	}
	// In parts, so that a slow store makes progress. A repeated part writes nothing.
	for ends = latest(ends); len(ends) > 0; {
		n, size := 0, 0
		for ; n < len(ends) && size < countBytes; n++ {
			size += ends[n].size()
		}
		err := s.note(ctx, h, ends[:n])
		if err != nil && s.isDeleted(ctx, h) { // h was remembered from before
			return nil
		}
		if err != nil {
			return err
		}
		ends = ends[n:]
	}
	return nil
}

// isDeleted reports whether the store says now that a cohort is gone.
func (s *Store) isDeleted(ctx context.Context, known *head) bool {
	h, err := s.head(ctx, known.ID, time.Now())
	return errors.Is(err, drivers.ErrNotFound) || (err == nil && h.life() != known.life())
}

// countBytes is the size of details at which a part of a batch is counted.
const countBytes = 2 << 20

// note writes details, pages and head. It frees the details that surely do not count, because the store may be full.
func (s *Store) note(ctx context.Context, h *head, ends []*End) error {
	details, err := s.putDetails(ctx, h, ends)
	if err != nil {
		s.blobs.dropDetails(ctx, h, details)
		return err
	}
	written, err := s.writePages(ctx, h, ends, details)
	if err != nil { // the details stay, because a page may name them all the same
		return err
	}
	s.blobs.dropDetails(ctx, h, unnamed(details, written))
	// Update the head even if no page has changed: the host that changed the page may have died before this step.
	_, err = s.change(ctx, h, func(h *head) error {
		for index, p := range written {
			h.take(index, p.sums())
		}
		h.noteBusy()
		return nil
	})
	if errors.Is(err, drivers.ErrNotFound) {
		s.blobs.dropDetails(ctx, h, details)
	}
	return err
}

// unnamed returns the details that no page names, because another host has counted their members first.
func unnamed(details []blob, pages map[int]*page) []blob {
	named := map[blob]bool{}
	for _, p := range pages {
		last := blob(0)
		for _, e := range &p.entries {
			if e.details != last {
				named[e.details], last = true, e.details
			}
		}
	}
	return slices.DeleteFunc(slices.Clone(details), func(b blob) bool { return named[b] })
}

// latest returns one end for each member, so that a blob has no details of a copy that does not count.
func latest(ends []*End) []*End {
	slices.SortStableFunc(ends, func(a, b *End) int { return a.number - b.number })
	kept := ends[:1]
	for _, e := range ends[1:] {
		if last := &kept[len(kept)-1]; (*last).number != e.number {
			kept = append(kept, e)
		} else if e.entry(0).follows((*last).entry(0)) {
			*last = e
		}
	}
	return kept
}

// headOf returns the head of a member's cohort, or nil if there is none.
func (s *Store) headOf(ctx context.Context, r Ref, since time.Time) (*head, error) {
	h, err := s.headOrMark(ctx, r.id, since)
	if Refused(err) || (err == nil && !h.has(r)) {
		h, err = s.headOrMark(ctx, r.id, time.Now())
	}
	if errors.Is(err, drivers.ErrNotFound) || (err == nil && !h.has(r)) {
		return nil, nil
	}
	return h, err
}

// putDetails stores the details of members in as few blobs as their size allows. It returns the blob of each, also with an
// error. That is 0 for a member whose page has this end already, or a later one.
func (s *Store) putDetails(ctx context.Context, h *head, ends []*End) ([]blob, error) {
	blobs := make([]blob, len(ends))
	var some []Details
	var places []int
	size, began := 0, time.Now()
	for i, e := range ends {
		p, err := s.pages.read(ctx, e.page(), time.Time{})
		if err == nil && !e.entry(0).follows(p.entries[e.number%pageSize]) { // a restore may have undone what this host remembers
			p, err = s.pages.read(ctx, e.page(), began)
		}
		if err != nil {
			return blobs, err
		}
		if e.entry(0).follows(p.entries[e.number%pageSize]) {
			d := e.Details
			d.Number, d.Error = e.number, drivers.Abridge(d.Error, drivers.MaxErrorText)
			if len(d.Result) > MaxResult {
				d.Result, d.TooLarge = nil, true
			}
			some, places = append(some, d), append(places, i)
			size += d.size()
		}
		if len(some) == 0 || (size < partSize/2 && i < len(ends)-1) {
			continue
		}
		b, _, err := s.blobs.put(ctx, h, some)
		if err != nil {
			return blobs, err
		}
		for _, at := range places {
			blobs[at] = b
		}
		some, places, size = some[:0], places[:0], 0
	}
	return blobs, nil
}

// writePages returns the new pages, by index.
func (s *Store) writePages(ctx context.Context, h *head, ends []*End, details []blob) (map[int]*page, error) {
	places := map[int][]int{}
	for i, e := range ends {
		places[e.number/pageSize] = append(places[e.number/pageSize], i)
	}
	var mu sync.Mutex
	written := map[int]*page{}
	var writing errgroup.Group
	writing.SetLimit(atOnce)
	for index, at := range places {
		writing.Go(func() error {
			p, err := s.pages.update(ctx, pageName{h.life(), index}, h.ttl(), func(p *page) error {
				for _, i := range at {
					if details[i] != 0 {
						p.set(ends[i].number, ends[i].entry(details[i]))
					}
				}
				return nil
			})
			if err != nil {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			written[index] = p
			return nil
		})
	}
	return written, writing.Wait()
}

// maxAge is how old the state may be by which a member's first delivery is judged.
const maxAge = 250 * time.Millisecond

// Arrive returns how a delivered member must end without a run, and with which details. Waiting means that it must run.
func (s *Store) Arrive(ctx context.Context, r Ref, queue string, d *drivers.Delivery, now time.Time) (State, Details, error) {
	since := now.Add(-maxAge)
	if (d.Redelivered || r.Replays > 0) && d.Received.After(since) {
		since = d.Received
	}
	h, err := s.headOf(ctx, r, since)
	if err != nil {
		return Waiting, Details{}, err
	}
	if h == nil {
		state, err := s.arriveWithoutHead(ctx, r, d)
		return state, Details{}, err
	}
	p, err := s.pages.read(ctx, r.page(), since)
	if err != nil {
		return Waiting, Details{}, err
	}
	e := p.entries[r.number%pageSize]
	if replayed := (entry{replays: uint32(r.Replays)}); replayed.follows(e) { // the replay itself was not noted
		e = replayed
		err = s.Count(ctx, []End{{Ref: r, State: Waiting, Details: s.detailsOf(queue, d, "")}})[0]
	}
	if e.state > Withdrawn {
		all, err := s.blobs.details(ctx, h, e.details)
		if errors.Is(err, errNoBlob) { // the cohort is being deleted, and the state still holds
			err = nil
		}
		counted := all[r.number]
		if counted.Sum == 0 || counted.Sum == Sum(d) {
			return e.state, counted, err
		}
	}
	if e.state == Withdrawn || r.stoppedBy(h.Cancelled, d) {
		return Cancelled, Details{}, err
	}
	return Waiting, Details{}, err
}

// stoppedBy reports whether a member must not run, if its cohort was cancelled at this time. A later replay runs.
func (r Ref) stoppedBy(cancelled time.Time, d *drivers.Delivery) bool {
	replayedSince := r.Replays > 0 && (d.EnqueuedAt.After(cancelled) || clock.InFuture(cancelled, time.Now()))
	return !cancelled.IsZero() && !replayedSince
}
