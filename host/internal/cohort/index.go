package cohort

import (
	"cmp"
	"context"
	"errors"
	"hash/crc32"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/guesthand/guesthand/drivers"
)

// A bucket cannot list its keys, so an index names the cohorts. It is split into shards, which keeps its values small.
const (
	shardCount = 8
	// A shard has at most so many cohorts that are not finished, and so many that are.
	shardOpen     = 1500
	shardFinished = 25
	// MaxListed is the most cohorts that List returns.
	MaxListed = 100
	// usedKey exists once a cohort was opened. Hosts without cohorts read nothing else.
	usedKey = "used"
)

type shard struct {
	Open     []listed `json:"open,omitempty"`
	Finished []listed `json:"finished,omitempty"` // the latest one last
}

type listed struct {
	ID       string `json:"id"`
	Opened   int64  `json:"opened"` // Unix milliseconds
	Deadline int64  `json:"deadline"`
}

func shardKey(n int) string { return "index-" + strconv.Itoa(n) }

func shardOf(id string) int { return int(crc32.ChecksumIEEE([]byte(id)) % shardCount) }

func withID(id string) func(listed) bool { return func(l listed) bool { return l.ID == id } }

// everUsed reports whether a cohort was ever opened in this store.
func (s *Store) everUsed(ctx context.Context) (bool, error) {
	if s.used.Load() {
		return true, nil
	}
	_, err := s.o.Existing.Get(ctx, []byte(usedKey))
	if errors.Is(err, drivers.ErrNotFound) {
		return false, nil
	}
	s.used.Store(err == nil)
	return err == nil, err
}

// surelyUnused saves the search for members. It has no error, because a store that is away must not stop the work on other messages.
func (s *Store) surelyUnused(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	used, err := s.everUsed(ctx)
	return !used && err == nil
}

func (s *Store) enlist(ctx context.Context, h *head) error {
	if err := s.o.Bucket.Put(ctx, []byte(usedKey), []byte("1"), 0); err != nil {
		return err
	}
	_, err := s.shards.update(ctx, shardOf(h.ID), 0, func(sh *shard) error {
		sh.Finished = slices.DeleteFunc(sh.Finished, withID(h.ID))
		sh.Open = slices.DeleteFunc(sh.Open, withID(h.ID))
		if len(sh.Open) >= shardOpen {
			return Refuse(drivers.ErrTooLarge, "over 10000 cohorts have not ended yet; wait for some, or cancel them")
		}
		sh.Open = append(sh.Open, listed{h.ID, h.Opened.UnixMilli(), h.Deadline.UnixMilli()})
		return nil
	})
	s.active.Store(true)
	return err
}

// retire notes that a cohort needs no more sweeps.
func (s *Store) retire(ctx context.Context, id string) error {
	_, err := s.shards.update(ctx, shardOf(id), 0, func(sh *shard) error {
		if i := slices.IndexFunc(sh.Open, withID(id)); i >= 0 {
			sh.Finished = append(sh.Finished[max(0, len(sh.Finished)-shardFinished+1):], sh.Open[i])
			sh.Open = slices.Delete(sh.Open, i, i+1)
		}
		return nil
	})
	return err
}

// index returns all shards as one.
func (s *Store) index(ctx context.Context) (all shard, err error) {
	if used, err := s.everUsed(ctx); !used {
		return all, err
	}
	now := time.Now()
	for n := range shardCount {
		sh, err := s.shards.read(ctx, n, now)
		if err != nil {
			return shard{}, err
		}
		all.Open = append(all.Open, sh.Open...)
		all.Finished = append(all.Finished, sh.Finished...)
	}
	return all, nil
}

// List returns the newest cohorts. Unfinished ones come first.
func (s *Store) List(ctx context.Context) ([]Status, error) {
	index, err := s.index(ctx)
	if err != nil {
		return nil, err
	}
	newestFirst := func(a, b listed) int { return cmp.Compare(b.Opened, a.Opened) }
	slices.SortFunc(index.Open, newestFirst)
	slices.SortFunc(index.Finished, newestFirst)
	all := append(index.Open, index.Finished...)
	found := make([]Status, min(len(all), MaxListed))
	var reading errgroup.Group
	reading.SetLimit(atOnce)
	for i := range found {
		reading.Go(func() (err error) {
			if found[i], err = s.Get(ctx, all[i].ID); errors.Is(err, drivers.ErrNotFound) {
				return nil
			}
			return err
		})
	}
	if err := reading.Wait(); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(found, func(c Status) bool { return c.ID == "" }), nil
}
