package meter

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/store/cas"
	"github.com/guesthand/guesthand/host/internal/store/fill"
)

func TestDirectoryKeepsHoursForAWeekAndDaysFor400(t *testing.T) {
	dir, r := Dir(t.TempDir()), record{time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC), "ID"}
	for _, p := range []part{r.head(), r.page(wholeDay, 0), r.page("07", 1)} {
		must(t, dir.put(t.Context(), p, []byte("x")))
	}
	for _, name := range []string{"2026-03-01/ID/.unfinished", "notes"} {
		must(t, os.WriteFile(filepath.Join(string(dir), name), nil, 0o600))
	}
	for _, c := range []struct {
		age  time.Duration
		want string
	}{{8*day - 1, "07-1 day-0 head"}, {8 * day, "day-0 head"}, {401*day - 1, "day-0 head"}, {401 * day, ""}} {
		must(t, dir.tidy(t.Context(), r.day.Add(c.age)))
		var names []string
		for _, p := range checktest.Must(dir.parts(time.Time{}))(t) {
			names = append(names, p.name)
		}
		checktest.Equal(t, fmt.Sprint("the parts after ", c.age), strings.Join(slices.Sorted(slices.Values(names)), " "), c.want)
	}
	checktest.Equal(t, "what is left", checktest.Must(list(string(dir)))(t), []string{"notes"})
}

func TestStoreKeepsPartsADayLongerThanReadersExpect(t *testing.T) {
	withStore(t, func(t *testing.T, store *flakyStore) {
		r := record{dayOf(time.Now()), "ID"}
		expired := record{r.day.Add(-402 * day), "OLD"}
		for _, p := range []part{r.page("07", 1), r.page(wholeDay, 0), expired.head()} {
			must(t, store.put(t.Context(), p, []byte("x")))
		}
		checktest.Equal(t, "the records before the head", checktest.Must(store.records(t.Context(), r.day))(t), nil)
		for _, p := range []part{r.head(), r.head(), record{r.day, "NEXT"}.head()} {
			must(t, store.put(t.Context(), p, []byte("x")))
		}
		checktest.Equal(t, "the records", checktest.Must(store.records(t.Context(), r.day))(t), []string{"ID", "NEXT"})
		want := map[string]time.Duration{"2000-01-01": 402 * day, "2000-01-01/ID/head": 402 * day, "2000-01-01/NEXT/head": 402 * day,
			"2000-01-01/ID/day-0": 402 * day, "2000-01-01/ID/07-1": 9 * day}
		got := map[string]time.Duration{}
		for _, key := range store.keys(t) {
			got[key] = checktest.Must(store.Bucket.(drivers.Expirer).TimeLeft(t.Context(), []byte(key)))(t)
		}
		checktest.Equal(t, "the keys with their lives", got, want)
	})
}

func (s *flakyStore) keys(t *testing.T) (all []string) {
	t.Helper()
	keys, _, err := s.Existing.(drivers.KeyLister).ListKeys(t.Context(), nil, "", 100)
	must(t, err)
	for _, key := range keys {
		all = append(all, string(key))
	}
	return all
}

func TestListOfADayIsBounded(t *testing.T) {
	withStore(t, func(t *testing.T, store *flakyStore) {
		today := dayOf(time.Now())
		list := dayList{Records: make([]string, maxRecords-1), Dropped: true}
		must(t, store.Bucket.Put(t.Context(), dayKey(today), checktest.Must(encode(list))(t), 0))
		must(t, store.put(t.Context(), record{today, "last"}.head(), nil))
		if err := store.put(t.Context(), record{today, "one too many"}.head(), nil); !errors.Is(err, drivers.ErrQuota) {
			t.Errorf("put() on a full day = %v, want ErrQuota", err)
		}
		if _, err := store.records(t.Context(), today); !errors.Is(err, errDropped) {
			t.Errorf("records() of a dropped day with a late record = %v, want errDropped", err)
		}
	})
}

// sized is a bucket that reports a size of the test's choice.
type sized struct {
	sizedBucket
	size drivers.BucketSize
	err  error
}

func (s sized) Size(context.Context) (drivers.BucketSize, error) { return s.size, s.err }

func (s sized) ListKeys(ctx context.Context, prefix []byte, after string, limit int) ([][]byte, string, error) {
	return s.sizedBucket.(drivers.KeyLister).ListKeys(ctx, prefix, after, limit)
}

func TestStoreIsNearlyFullInItsLastSixteenth(t *testing.T) {
	for _, c := range []struct {
		bucket sized
		full   bool
		err    error
	}{
		{bucket: sized{size: drivers.BucketSize{Bytes: 150, MaxBytes: 160, Keys: 30, MaxKeys: 32}}},
		{bucket: sized{size: drivers.BucketSize{Bytes: 151, MaxBytes: 160}}, full: true},
		{bucket: sized{size: drivers.BucketSize{Keys: 31, MaxKeys: 32}}, full: true},
		{bucket: sized{size: drivers.BucketSize{Bytes: 151, Keys: 31}}},
		{bucket: sized{err: drivers.ErrNotFound}},
		{bucket: sized{err: drivers.ErrUnsupported}},
		{bucket: sized{err: errAway}, err: errAway},
	} {
		if full, err := (Store{Existing: c.bucket}).isNearlyFull(t.Context()); full != c.full || !errors.Is(err, c.err) {
			t.Errorf("isNearlyFull() with %+v = %v, %v; want %v, %v", c.bucket, full, err, c.full, c.err)
		}
	}
}

// refusing is a bucket that refuses to change the keys with a suffix.
type refusing struct {
	cas.ReadBucket
	suffix string
}

func (r refusing) Put(ctx context.Context, key, value []byte, ttl time.Duration) error {
	if strings.HasSuffix(string(key), r.suffix) {
		return errAway
	}
	return r.ReadBucket.Put(ctx, key, value, ttl)
}

func (r refusing) Delete(ctx context.Context, key []byte) error {
	if strings.HasSuffix(string(key), r.suffix) {
		return errAway
	}
	return r.ReadBucket.Delete(ctx, key)
}

func TestStoreThatStaysFullSparesTodayAndYesterday(t *testing.T) {
	withStore(t, func(t *testing.T, store *flakyStore) {
		var board fill.Board
		store.Gauge = board.Add(fill.Store{Name: "usage"})
		store.Existing = sized{sizedBucket: store.Existing, size: drivers.BucketSize{Keys: 1, MaxKeys: 0}}
		for _, age := range []time.Duration{401, 2, 2, 1, 0} {
			r := record{dayOf(time.Now()).Add(-age * day), fmt.Sprint("R", store.puts)}
			must(t, putAll(t.Context(), store, map[part][]byte{r.page(wholeDay, 0): nil,
				r.head(): checktest.Must(encode(head{Writes: 1, Pages: map[string]int{wholeDay: 1, "00": 1}}))(t)}))
		}
		must(t, store.tidy(t.Context(), time.Now()))
		checktest.Equal(t, "the keys of a store with room", len(store.keys(t)), 14)

		store.Existing = sized{sizedBucket: store.Existing, size: drivers.BucketSize{Keys: 32, MaxKeys: 32}}
		// The heads come last, because only they lead to the pages.
		for i, suffix := range []string{"day-0", "1998-11-26", "head"} {
			failing := store.Store
			failing.Bucket = refusing{store.Bucket, suffix}
			if err := failing.tidy(t.Context(), time.Now()); !errors.Is(err, errAway) {
				t.Errorf("tidy() while %s cannot be changed = %v, want the store's error", suffix, err)
			}
			checktest.Equal(t, "the keys after that", len(store.keys(t)), 14-min(i, 1))
		}
		must(t, store.tidy(t.Context(), time.Now()))
		checktest.Equal(t, "the keys", slices.Sorted(slices.Values(store.keys(t)))[2:], []string{"1999-12-30",
			"1999-12-31", "1999-12-31/R6/day-0", "1999-12-31/R6/head", "2000-01-01", "2000-01-01/R8/day-0", "2000-01-01/R8/head"})
		checktest.Equal(t, "the life of a dropped day's list",
			checktest.Must(store.Bucket.(drivers.Expirer).TimeLeft(t.Context(), []byte("1999-12-30")))(t), 400*day)
		if got := board.Problems(); len(got) != 1 || got[0].Count != 2 {
			t.Errorf("Problems() = %+v, want the two records that were dropped early", got)
		}
	})
}
