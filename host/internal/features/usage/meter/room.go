package meter

import (
	"context"
	"errors"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

// A full store must not refuse the newest usage, because the operator has not billed it yet. So hosts drop the oldest days before it is full. The
// list of such a day stays and says so, and a report for that day is never too low in silence.

// errDropped is the answer about a day that was dropped.
var errDropped = errors.New("dropped early, because the store was full")

const (
	// freeShare is the part of the quota that hosts keep free.
	freeShare = 16
	// tidyTime is how long a host drops days at a time.
	tidyTime = 5 * time.Minute
)

// tidy drops the oldest days while the bucket is nearly full. It spares today and yesterday, which hosts may still write.
func (s Store) tidy(ctx context.Context, now time.Time) error {
	ctx, cancel := context.WithTimeout(ctx, tidyTime)
	defer cancel()
	full, err := s.isNearlyFull(ctx)
	for date := dayOf(now.Add(-keepDays - 2*day)); full && err == nil && date.Before(dayOf(now).Add(-day)); date = date.Add(day) {
		var l dayList
		if l, _, err = readList(ctx, s.Existing, date); err != nil || len(l.Records) == 0 {
			continue
		}
		if err = s.dropDay(ctx, date, l.Records); err != nil {
			continue
		}
		if isKept(date, keepDays, now) {
			s.Gauge.Dropped(len(l.Records))
		}
		full, err = s.isNearlyFull(ctx)
	}
	return err
}

func (s Store) isNearlyFull(ctx context.Context) (bool, error) {
	size, err := s.Existing.Size(ctx)
	if errors.Is(err, drivers.ErrNotFound) || errors.Is(err, drivers.ErrUnsupported) {
		return false, nil
	}
	near := func(used, quota int64) bool { return quota > 0 && used > quota-quota/freeShare }
	return near(size.Bytes, size.MaxBytes) || near(int64(size.Keys), int64(size.MaxKeys)), err
}

// dropDay deletes the heads last. If the host dies before the list is written, a report misses their pages, and says so.
func (s Store) dropDay(ctx context.Context, date time.Time, ids []string) error {
	var pages, heads []part
	for _, id := range ids {
		r := record{date, id}
		h, err := readHead(ctx, s, r)
		if err != nil {
			return err
		}
		heads = append(heads, r.head())
		for name, count := range h.Pages {
			for n := range count {
				pages = append(pages, r.page(name, n))
			}
		}
	}
	if err := s.deleteParts(ctx, pages); err != nil {
		return err
	}
	mark, err := encode(dayList{Dropped: true})
	if err != nil {
		return err
	}
	if err := s.Bucket.Put(ctx, dayKey(date), mark, max(time.Second, heads[0].life())); err != nil {
		return err
	}
	return s.deleteParts(ctx, heads)
}

func (s Store) deleteParts(ctx context.Context, parts []part) error {
	for _, p := range parts {
		if err := s.Bucket.Delete(ctx, p.key()); err != nil && !errors.Is(err, drivers.ErrNotFound) {
			return err
		}
	}
	return nil
}
