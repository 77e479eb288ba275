package meter

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/store/cas"
	"github.com/guesthand/guesthand/host/internal/store/filebucket"
	"github.com/guesthand/guesthand/host/internal/store/fill"
)

// Storage is a place where records are kept.
type Storage interface {
	fmt.Stringer
	// records returns the ids of a day's records, or errDropped.
	records(ctx context.Context, day time.Time) ([]string, error)
	// get returns drivers.ErrNotFound for a part that is not there.
	get(ctx context.Context, p part) ([]byte, error)
	// put stores a part. After the head, records lists the part's record.
	put(ctx context.Context, p part, data []byte) error
	// tidy deletes what the storage can keep no longer.
	tidy(ctx context.Context, now time.Time) error
}

// Dir is the Storage in a host's data directory: DAY/RECORD/PART.
type Dir string

func (d Dir) String() string { return string(d) }

func (d Dir) path(p part) string {
	return filepath.Join(string(d), p.day.Format(time.DateOnly), p.id, p.name)
}

// list returns the names in a directory, which need not exist.
func list(dir string) ([]string, error) {
	names, err := filebucket.New(dir).Keys()
	return slices.DeleteFunc(names, func(name string) bool { return name[0] == '.' }), err // such as a file that is being written
}

func (d Dir) records(_ context.Context, day time.Time) ([]string, error) {
	return list(filepath.Join(string(d), day.Format(time.DateOnly)))
}

// folder returns the files of the record to which a part belongs.
func (d Dir) folder(p part) *filebucket.Bucket { return filebucket.New(filepath.Dir(d.path(p))) }

func (d Dir) get(ctx context.Context, p part) ([]byte, error) {
	return d.folder(p).Get(ctx, []byte(p.name))
}

func (d Dir) put(ctx context.Context, p part, data []byte) error {
	return d.folder(p).Put(ctx, []byte(p.name), data, 0)
}

// parts returns the parts that have been written, for the days from since on.
func (d Dir) parts(since time.Time) (all []part, err error) {
	dates, err := list(string(d))
	errs := []error{err}
	for _, date := range dates {
		day, err := time.Parse(time.DateOnly, date)
		if err != nil || day.Before(since) {
			continue
		}
		ids, err := list(filepath.Join(string(d), date))
		errs = append(errs, err)
		for _, id := range ids {
			names, err := list(filepath.Join(string(d), date, id))
			errs = append(errs, err)
			for _, name := range names {
				all = append(all, part{record{day, id}, name})
			}
		}
	}
	return all, errors.Join(errs...)
}

// tidy deletes the parts whose time is over.
func (d Dir) tidy(_ context.Context, now time.Time) error {
	parts, err := d.parts(time.Time{})
	errs := []error{err}
	for _, p := range parts {
		switch {
		case !isKept(p.day, keepDays, now):
			errs = append(errs, os.RemoveAll(filepath.Join(string(d), p.day.Format(time.DateOnly))))
		case !isKept(p.day, p.keep(), now):
			errs = append(errs, os.Remove(d.path(p)))
		}
	}
	return errors.Join(errs...)
}

// BucketOptions describes the bucket of a Store.
func BucketOptions() drivers.BucketOptions {
	return drivers.BucketOptions{Name: "guesthand.usage", MaxBytes: 1 << 30, MaxKeys: 2_000_000, Expendable: true}
}

// maxRecords is how many records a day can have in a Store. Each start of a host that runs anything makes one.
const maxRecords = 20_000

// Store is the Storage at a broker that hosts share. Each day has a list of its records, so a report reads only its own days.
type Store struct {
	Broker string
	Bucket cas.ReadBucket
	// Existing reads the same bucket without creating it.
	Existing interface {
		drivers.Bucket
		drivers.Sizer
	}
	Gauge *fill.Gauge // counts the records that tidy drops
}

type dayList struct {
	Records []string `json:"records"`
	Dropped bool     `json:"dropped,omitempty"` // the day's records were deleted to make room
}

func (s Store) String() string { return "broker " + s.Broker }

func dayKey(day time.Time) []byte { return []byte(day.Format(time.DateOnly)) }
func (p part) key() []byte        { return fmt.Appendf(dayKey(p.day), "/%s/%s", p.id, p.name) }

func readList(ctx context.Context, b drivers.Bucket, day time.Time) (l dayList, data []byte, err error) {
	if data, err = cas.Read(ctx, b, dayKey(day)); data != nil {
		err = decode(data, &l)
	}
	return l, data, err
}

func (s Store) records(ctx context.Context, day time.Time) ([]string, error) {
	l, _, err := readList(ctx, s.Existing, day)
	if l.Dropped {
		return nil, errDropped
	}
	return l.Records, err
}

func (s Store) get(ctx context.Context, p part) ([]byte, error) { return s.Existing.Get(ctx, p.key()) }

// life returns how long a store keeps the part from now on: a day longer than readers expect, because clocks differ.
func (p part) life() time.Duration { return time.Until(p.day.Add(2*day + p.keep())) }

func (s Store) put(ctx context.Context, p part, data []byte) error {
	life := p.life()
	if life <= 0 {
		return nil
	}
	if err := s.Bucket.Put(ctx, p.key(), data, life); err != nil || p.name != headPart {
		return err
	}
	return cas.Retry(cas.Jitter(ctx), func() error {
		l, old, err := readList(ctx, s.Bucket, p.day)
		if err != nil || slices.Contains(l.Records, p.id) {
			return err
		}
		if len(l.Records) >= maxRecords {
			return fmt.Errorf("hosts have started over %d times on one day: %w", maxRecords, drivers.ErrQuota)
		}
		next, err := encode(dayList{append(l.Records, p.id), l.Dropped})
		if err != nil {
			return err
		}
		return cas.Swap(ctx, s.Bucket, dayKey(p.day), old, next, life)
	})
}

// readHead returns the head of a record. Its Writes is 0 if the storage does not have it.
func readHead(ctx context.Context, s Storage, r record) (h head, err error) {
	data, err := s.get(ctx, r.head())
	if errors.Is(err, drivers.ErrNotFound) {
		return h, nil
	}
	if err == nil {
		err = decode(data, &h)
	}
	return h, err
}
