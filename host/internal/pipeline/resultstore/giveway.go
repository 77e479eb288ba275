package resultstore

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/chans"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/largest"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
)

// The log has no gaps, so only its first pages can go. With plans, a full bucket takes them apart: it drops the entries of the
// largest holders, and lists the others again at the end.

const (
	// cutShare is the part of the bucket that the largest holders owe together. So one round through the log frees that much.
	cutShare = 16
	// minShare is the least part of the bucket that is freed at once.
	minShare = 256
	// spareShare is the part of the bucket that is kept free, so that small writes need not wait for room.
	spareShare = 8
	// unlistedWaits is how often a host waits for the next page of other hosts, if they seem to have filled the bucket just now.
	unlistedWaits = 10
	// fewPages is how many pages a round reads first.
	fewPages = 4
)

// keepSpare frees the spare part of the bucket. After a failure, a write that does not fit makes its own room.
func (b *shared) keepSpare() {
	ctx, cancel := context.WithTimeout(context.Background(), storeTime)
	defer cancel()
	for freed := true; freed; {
		size, err := b.size(ctx)
		if err == nil && missingSpare(size) == 0 {
			return
		}
		if err == nil {
			b.changing <- struct{}{}
			freed, err = b.giveWay(ctx, missingSpare)
			<-b.changing
		}
		if err != nil {
			b.log.Debug("could not make room for results ahead of their writes", logkey.Error, err)
			return
		}
	}
}

// missingSpare returns how many bytes must go for the spare part to be free.
func missingSpare(size drivers.BucketSize) int64 {
	over := size.Bytes - (size.MaxBytes - size.MaxBytes/spareShare)
	if over <= 0 {
		return 0
	}
	return over + size.MaxBytes/minShare // the sizes are estimates, and new pages need room too
}

// giveWay frees about the bytes that need returns, or less if the holders must first be compared again. The caller holds changing.
func (b *shared) giveWay(ctx context.Context, need func(drivers.BucketSize) int64) (freed bool, err error) {
	var page uint64
	var held map[holder]int64
	var size drivers.BucketSize
	for waits := 0; ; waits++ {
		if page, held, err = b.holdings(ctx); err != nil {
			return false, err
		}
		// The size is read last. If another host has made the room meanwhile, the pages that are left have the newer entries.
		if size, err = b.size(ctx); err != nil || need(size) == 0 {
			return false, err
		}
		if waits == unlistedWaits || !mayMissLargest(held, size) {
			break
		}
		clock.Sleep(ctx, pageEvery)
	}
	bytes := need(size)
	unknown := spreadUnknown(held, size)
	_, first, second := largest.Sum(held)
	// A large write takes room in steps, so that its own holder counts for what it has got so far.
	owed := max(size.MaxBytes/cutShare, min(bytes, (first-second)/2))
	s := sorting{cut: largest.NewCut(held, owed), wanted: min(owed, max(bytes, size.MaxBytes/minShare)), unknown: unknown,
		seen: map[listed]bool{}, whole: held[0] == 0 && b.next-page <= fewPages}
	defer func() {
		b.listLater(s.stay)
		chans.Ring(b.written)
	}()
	for s.wanted > 0 && page < b.next {
		if page, err = b.sortPages(ctx, &s, page); err != nil {
			return false, err
		}
	}
	if s.wanted > 0 {
		unlisted, _ := b.takeUnlisted(math.MaxInt)
		goes, stay := s.sort(unlisted)
		s.stay = append(s.stay, stay...)
		err = b.dropAll(ctx, goes)
	}
	return s.freed, err
}

// mayMissLargest reports whether the bucket has more that is on no page than its largest known holder has.
func mayMissLargest(held map[holder]int64, size drivers.BucketSize) bool {
	total, first, _ := largest.Sum(held)
	// Each entry may have a page of its own. Entries without a holder have no known size.
	return held[0] == 0 && (size.Bytes-total > first || int64(size.Keys)*entrySize/2-total > first)
}

// spreadUnknown gives the entries without a holder the bytes that no other entry explains, and returns how many each has got.
func spreadUnknown(held map[holder]int64, size drivers.BucketSize) (each int64) {
	if held[0] == 0 {
		return 0
	}
	total, _, _ := largest.Sum(held)
	unknown := max(0, size.Bytes-total)
	each = unknown / (held[0] / entrySize)
	held[0] += unknown
	return each
}

// sorting decides which entries go.
type sorting struct {
	cut     *largest.Cut[holder]
	wanted  int64 // bytes that are still to be freed
	unknown int64 // the size of an entry without a holder
	whole   bool  // all pages are taken apart, so that the entries that stay do not end up behind newer ones
	freed   bool
	pages   uint64 // taken apart so far
	stay    []listed
	seen    map[listed]bool // two hosts may have listed an entry again
}

// sort leaves out the entries that have expired. Those without a holder go with their page, as they would without plans.
func (s *sorting) sort(entries []listed) (goes, stay []listed) {
	now := time.Now().Unix()
	for _, e := range entries {
		switch {
		case s.seen[e], e.holder != 0 && int64(e.expires) < now:
			s.freed = true // the holders must be compared again
		case e.holder == 0: // nothing says when it expires, so it could be listed again for ever
			goes = append(goes, e)
			s.wanted -= s.unknown + entrySize
			s.freed = true
		case s.wanted > 0 && s.cut.Take(e.holder, e.weight()):
			goes = append(goes, e)
			s.wanted -= e.weight()
			s.freed = true
		default:
			stay = append(stay, e)
		}
		s.seen[e] = true
	}
	return goes, stay
}

// sortPages takes some pages apart, from the first one on. It returns the number of the new first page.
func (b *shared) sortPages(ctx context.Context, s *sorting, first uint64) (next uint64, err error) {
	pages, err := b.pages(ctx, first, s.step())
	if err != nil {
		return first, err
	}
	var goes []listed
	var stay [][]listed // by page
	for ; len(stay) < len(pages) && (s.wanted > 0 || s.whole); s.pages++ {
		entries := pages[len(stay)]
		own, others := s.sort(entries)
		goes, stay = append(goes, own...), append(stay, others)
		if entries == nil { // another host is making room, and has taken the page
			s.wanted, s.whole, s.freed = 0, false, true
		}
	}
	if err := b.dropAll(ctx, goes); err != nil {
		return first, err
	}
	errs := inParallel(len(stay), func(i int) error { return b.bucket.Delete(ctx, pageKey(first+uint64(i))) })
	for i, err := range errs {
		if errors.Is(err, drivers.ErrNotFound) { // the host that has deleted the page lists its entries
			errs[i] = nil
		} else {
			s.stay = append(s.stay, stay[i]...)
		}
	}
	if err := cmp.Or(errs...); err != nil {
		return first, err
	}
	next = first + uint64(len(stay))
	b.census.forget(next)
	if err := b.setHint(ctx, tailKey, next); !errors.Is(err, drivers.ErrQuota) {
		return next, err
	}
	b.refusedTail = next // another host has taken the room
	return next, nil
}

// step returns how many pages to read next. The first few are usually enough.
func (s *sorting) step() uint64 { return min(stepPages, fewPages+s.pages) }

// dropAll drops entries in steps, because their values are read first.
func (b *shared) dropAll(ctx context.Context, entries []listed) error {
	for step := range slices.Chunk(entries, stepEntries) {
		var parts []drivers.BucketWrite
		others := slices.DeleteFunc(step, func(e listed) bool {
			if e.size == partSize { // a part is never written again, so it need not be read
				parts = append(parts, drivers.BucketWrite{Key: e.key.inBucket(), Delete: true})
			}
			return e.size == partSize
		})
		b.gauge.Dropped(len(parts))
		var err error
		if len(parts) > 0 {
			err = cmp.Or(b.write(ctx, parts)...)
		}
		if err == nil && len(others) > 0 {
			_, err = b.drop(ctx, others, nil)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// withoutSurplus leaves out the entries of a write that their own holder's later ones would push out at once.
func (b *shared) withoutSurplus(entries []entry) []entry {
	if int64(sizeOf(entries)) <= b.max || !b.hasPlans() {
		return entries
	}
	var newest []entry
	held := map[holder]int{}
	for _, e := range slices.Backward(entries) {
		if held[e.holder] += len(e.value) + entrySize; int64(held[e.holder]) <= b.max {
			newest = append(newest, e)
		}
	}
	b.gauge.Dropped(len(entries) - len(newest))
	slices.Reverse(newest)
	return newest
}
