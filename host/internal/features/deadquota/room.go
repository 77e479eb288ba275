package deadquota

import (
	"context"
	"errors"
	"slices"
	"time"
	"unique"

	"golang.org/x/sync/errgroup"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/largest"
	"github.com/guesthand/guesthand/host/internal/fleet/dead"
	"github.com/guesthand/guesthand/host/internal/store/fill"
)

const (
	// stepLetters is the most letters that one step reads, and the most that it drops. stepTime is how long it may take.
	stepLetters = 2048
	stepTime    = time.Minute
	// parallel is how many letters are dropped at once.
	parallel = 16
	// tolerance is the part of the limit by which a host's list of letters may always differ from the broker's count.
	tolerance = 64
	// confirmedTime is how long a holder counts as large after a new list has shown that.
	confirmedTime = time.Minute
	// letterBytes is about what a letter takes beside its payload, headers and errors.
	letterBytes = 1024
)

type queue interface {
	drivers.Queue
	drivers.DeadLetters
}

// room keeps the dead letters of one queue within their limit. Only look uses the fields below the gate.
type room struct {
	*gate
	deadMax  int64 // 0: any number
	gauge    *fill.Gauge
	holderOf func(drivers.DeadLetter) string
	shares   *shares // nil: customers have no bounds of their own

	letters []letter // oldest first; empty while the room is roomy
	after   string   // the entry that was read last
	reread  bool     // letters was read from scratch, and nothing was dropped since
	// largest are the holders that had to give way when letters was last read from scratch, at largestAt.
	largest   []holder
	largestAt time.Time
}

// holder is a customer, or "" for all other jobs.
type holder = unique.Handle[string]

type letter struct {
	entry  string
	holder holder
	bytes  int64
	charge
}

func newRoom(deadMax int, gauge *fill.Gauge, holderOf func(drivers.DeadLetter) string) *room {
	return &room{gate: newGate(), deadMax: int64(deadMax), gauge: gauge, holderOf: holderOf}
}

// sizeOf returns about how many bytes a letter takes at a broker.
func sizeOf(l drivers.DeadLetter) int64 {
	size := letterBytes + l.Size()
	for _, e := range l.Errors {
		size += len(e.Text) + len(e.Log)
	}
	return int64(size)
}

// look drops letters until the room is within its limit, and lets new ones pass as soon as that is near.
func (r *room) look(ctx context.Context, q queue) (err error) {
	for more := true; more && err == nil; {
		one, cancel := context.WithTimeout(ctx, stepTime)
		more, err = r.step(one, q)
		cancel()
	}
	r.reread = false
	if r.shares != nil {
		r.shares.began = time.Time{}
	}
	return err
}

// pass opens the gate. A customer's bound can be far below the broker's, so a look follows each few letters also if that has none.
func (r *room) pass(s state) {
	a := s.pass()
	r.allow(amount{min(a.letters, dead.SpareLetters/passes), min(a.bytes, spareBytes/passes)})
}

func (r *room) step(ctx context.Context, q queue) (more bool, err error) {
	s, err := r.measure(ctx, q)
	if err != nil {
		return false, err
	}
	if s.within(1, 0.25) {
		r.pass(s)
	}
	roomy := s.roomy() && (r.shares == nil || r.shares.roomy(s))
	if roomy || int64(len(r.letters)) > 2*s.letters.used+stepLetters { // in the second case, most of the list is gone
		r.letters, r.after = nil, ""
	}
	if roomy {
		return false, nil
	}
	more, err = r.read(ctx, q)
	if s.owned.used = r.owned(); more || err != nil {
		return more, err
	}
	if r.shares != nil {
		if more, err = r.keepShares(ctx, q, s); more || err != nil {
			return more, err
		}
	}
	if s.within(1, 0) {
		r.pass(s)
		return false, nil
	}
	now, err := r.measure(ctx, q)
	if err != nil {
		return false, err
	}
	// Letters come and go while they are read, so only what both counts have is certain.
	maximum := max(s.letters.used, now.letters.used)
	s.letters.used, s.bytes.used = min(s.letters.used, now.letters.used), min(s.bytes.used, now.bytes.used)
	cut, weight := r.cut(s)
	if !r.reread && r.misleads(s, maximum, cut.Holders()) {
		r.letters, r.after, r.reread = nil, "", true
		return true, nil
	}
	if r.reread {
		r.largest, r.largestAt = cut.Holders(), time.Now()
	}
	victims := r.take(func(l letter) bool { return cut.Take(l.holder, weight(l)) })
	if len(victims) == 0 { // another host has made room, or the broker counts letters that it does not list
		r.pass(s)
		return false, nil
	}
	r.reread = false
	return true, r.drop(ctx, q, victims, func(letter) { r.gauge.Dropped(1) })
}

// keepShares drops the oldest letters of the customers that are beyond their own bounds, and reports whether the step must begin
// again. before was measured before the list was completed.
func (r *room) keepShares(ctx context.Context, q queue, before state) (again bool, err error) {
	sh, known := r.shares, int64(len(r.letters))
	all := sh.sum(r.letters)
	over := all.over()
	if fresh := !sh.began.IsZero(); all.outdated || fresh || len(over) > 0 || before.letters.used > known+sh.unlisted {
		now, err := r.measure(ctx, q)
		if err != nil {
			return false, err
		}
		// Letters come and go while they are read, so only what both counts have is certain.
		lacks, gone := min(before.letters.used, now.letters.used)-known, known-max(before.letters.used, now.letters.used)
		differs := lacks > sh.unlisted || (gone > 0 && len(over) > 0)
		if all.outdated || (!fresh && differs && sh.doubts(over)) {
			r.letters, r.after, r.reread = nil, "", true
			return true, nil
		}
		if fresh {
			sh.trust(all, lacks)
		}
	}
	if len(over) == 0 {
		return false, nil
	}
	victims := r.take(all.take)
	r.reread = false
	err = r.drop(ctx, q, victims, func(l letter) {
		r.gauge.DroppedOfShare(1)
		sh.noteLoss(l.origin.Value(), all.byOrigin[l.origin])
	})
	return len(victims) == stepLetters || !before.within(1, 0), err
}

// read adds new letters to the list, and reports whether there may be more.
func (r *room) read(ctx context.Context, q queue) (more bool, err error) {
	if r.shares != nil && r.after == "" {
		r.shares.began = time.Now()
	}
	n := 0
	err = dead.Read(ctx, q, r.after, func(l drivers.DeadLetter) bool {
		known := letter{entry: l.Entry, holder: unique.Make(r.holderOf(l)), bytes: sizeOf(l)}
		if r.shares != nil {
			known.charge = r.shares.chargeOf(l)
		}
		r.letters = append(r.letters, known)
		r.after = l.Entry
		n++
		return n < stepLetters
	})
	return n == stepLetters, err
}

func (r *room) held(weight func(letter) int64) map[holder]int64 {
	held := map[holder]int64{}
	for _, l := range r.letters {
		held[l.holder] += weight(l)
	}
	return held
}

func byNumber(letter) int64  { return 1 }
func byBytes(l letter) int64 { return l.bytes }

func byOwnedBytes(l letter) int64 {
	if l.holder.Value() == "" {
		return 0
	}
	return l.bytes
}

// owned returns the bytes of all customers' letters in the list.
func (r *room) owned() (bytes int64) {
	for _, l := range r.letters {
		bytes += byOwnedBytes(l)
	}
	return bytes
}

// cut returns who must give way for one of the limits that are exceeded, and how letters count for that limit.
func (r *room) cut(s state) (*largest.Cut[holder], func(letter) int64) {
	switch {
	case s.owned.over() > 0:
		return largest.NewCut(r.held(byOwnedBytes), s.owned.over()), byOwnedBytes
	case s.bytes.over() > 0:
		held := r.held(byBytes)
		total, _, _ := largest.Sum(held)
		return largest.NewCut(held, largest.Scale(s.bytes.over(), total, s.bytes.used)), byBytes
	}
	known := min(s.letters.used, int64(len(r.letters))+s.letters.limit/tolerance)
	return largest.NewCut(r.held(byNumber), known-s.letters.limit), byNumber
}

// misleads reports whether the list is so wrong that the chosen holders could be small ones. It still has the letters that others have
// replayed or dropped, and can lack letters that a broker has shown later than newer ones. maximum is the broker's highest count.
func (r *room) misleads(s state, maximum int64, chosen []holder) bool {
	known, first, _ := largest.Sum(r.held(byNumber))
	slack := min(s.letters.limit, maximum) / tolerance
	if s.letters.used-known > slack || known-maximum > max(first/4, slack) {
		return true
	}
	// In bytes, a few letters can make the largest holder.
	confirmed := time.Since(r.largestAt) < confirmedTime && !slices.ContainsFunc(chosen, func(h holder) bool {
		return !slices.Contains(r.largest, h)
	})
	return (s.owned.over() > 0 || s.bytes.over() > 0) && known > maximum && !confirmed
}

// take takes the letters out of the list that must go, and returns them.
func (r *room) take(mustGo func(letter) bool) (victims []letter) {
	r.letters = slices.DeleteFunc(r.letters, func(l letter) bool {
		goes := len(victims) < stepLetters && mustGo(l)
		if goes {
			victims = append(victims, l)
		}
		return goes
	})
	return victims
}

// drop deletes letters as their broker would. Hosts choose the same ones, so a letter that is gone has made its room too.
// It calls dropped concurrently for each letter that this host has deleted.
func (r *room) drop(ctx context.Context, q queue, victims []letter, dropped func(letter)) error {
	var calls errgroup.Group
	calls.SetLimit(parallel)
	for _, l := range victims {
		calls.Go(func() error {
			err := q.DropDead(ctx, l.entry)
			if err == nil {
				dropped(l)
			} else if errors.Is(err, drivers.ErrNotFound) {
				return nil
			}
			return err
		})
	}
	err := calls.Wait()
	if err != nil { // the list lacks letters that are still there
		r.letters, r.after = nil, ""
	}
	return err
}
