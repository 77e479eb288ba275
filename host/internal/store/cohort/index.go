package cohort

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/guesthand/guesthand/drivers"
)

// An index names the cohorts, so hosts need not list the bucket. It is split into shards, which keeps its values small. Released
// hosts know only the few main shards. When these are full, cohorts spill into many others, which hosts read only then.
const (
	mainShards  = 8
	spillShards = 2048
	// A main shard lists at most mainOpen unfinished cohorts, and mainFinished finished ones.
	mainOpen     = 25
	mainFinished = 25
	// spillOpen is the size of the other shards.
	spillOpen = 600
	// MaxListed is the most cohorts that List returns.
	MaxListed = 100
	// usedKey exists once a cohort was opened. Hosts without cohorts read nothing else.
	usedKey = "used"
	// spilledKey exists while the spill shards may list cohorts. Each cohort that spills gives the key a new value.
	spilledKey = "spilled"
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

func mainShard(id string) int  { return int(crc32.ChecksumIEEE([]byte(id)) % mainShards) }
func spillShard(id string) int { return mainShards + int(crc32.ChecksumIEEE([]byte(id))%spillShards) }

// take removes a cohort from a list, and reports whether it was there.
func take(list *[]listed, id string) bool {
	n := len(*list)
	*list = slices.DeleteFunc(*list, func(l listed) bool { return l.ID == id })
	return len(*list) < n
}

// takeLife is take for a cohort that has ended. It spares a cohort that has been opened with the same id since.
func takeLife(list *[]listed, ended listed) bool {
	n := len(*list)
	*list = slices.DeleteFunc(*list, func(l listed) bool { return l.ID == ended.ID && l.Opened == ended.Opened })
	return len(*list) < n
}

// shardIndex lists the cohorts of a Store.
type shardIndex struct {
	o      *Options
	shards cells[int, shard]
	used   atomic.Bool // the bucket is known to have an index
}

// everUsed reports whether a cohort was ever opened in this store.
func (x *shardIndex) everUsed(ctx context.Context) (bool, error) {
	if x.used.Load() {
		return true, nil
	}
	_, err := x.o.Existing.Get(ctx, []byte(usedKey))
	if errors.Is(err, drivers.ErrNotFound) {
		return false, nil
	}
	x.used.Store(err == nil)
	return err == nil, err
}

// surelyUnused saves the search for members. It has no error, because a store that is away must not stop the work on other messages.
func (x *shardIndex) surelyUnused(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	used, err := x.everUsed(ctx)
	return !used && err == nil
}

func (x *shardIndex) enlist(ctx context.Context, h *head) error {
	if err := x.o.Bucket.Put(ctx, []byte(usedKey), []byte("1"), 0); err != nil {
		return err
	}
	l := h.listed()
	if done, err := x.enlistIn(ctx, mainShard(h.ID), mainOpen, l); done || err != nil {
		return err
	}
	done, err := x.enlistIn(ctx, spillShard(h.ID), spillOpen, l)
	if err != nil {
		return err
	}
	if !done { // not a refusal, because it passes by itself
		return fmt.Errorf("over a million cohorts have not ended yet; wait for some, or cancel them: %w", drivers.ErrQuota)
	}
	return x.o.Bucket.Put(ctx, []byte(spilledKey), []byte(rand.Text()), 0)
}

// enlistIn adds a cohort to a shard, unless the shard is full. maximum is its limit of unfinished cohorts.
func (x *shardIndex) enlistIn(ctx context.Context, n, maximum int, l listed) (done bool, err error) {
	if sh, err := x.shards.read(ctx, n, time.Now().Add(-maxAge)); err != nil || len(sh.Open) >= maximum {
		return false, err
	}
	_, err = x.shards.update(ctx, n, 0, func(sh *shard) error {
		take(&sh.Finished, l.ID)
		take(&sh.Open, l.ID)
		if done = len(sh.Open) < maximum; done {
			sh.Open = append(sh.Open, l)
		}
		return nil
	})
	return done, err
}

// retire notes that a cohort needs no more sweeps.
func (x *shardIndex) retire(ctx context.Context, l listed) error {
	inMain := false
	_, err := x.shards.update(ctx, mainShard(l.ID), 0, func(sh *shard) error {
		inMain = takeLife(&sh.Open, l)
		take(&sh.Finished, l.ID)
		sh.Finished = append(sh.Finished[max(0, len(sh.Finished)-mainFinished+1):], l)
		return nil
	})
	if err != nil || inMain {
		return err
	}
	return x.delistFrom(ctx, spillShard(l.ID), l)
}

// delist takes a cohort out of the index.
func (x *shardIndex) delist(ctx context.Context, l listed) error {
	return cmp.Or(x.delistFrom(ctx, mainShard(l.ID), l), x.delistFrom(ctx, spillShard(l.ID), l))
}

func (x *shardIndex) delistFrom(ctx context.Context, n int, l listed) error {
	_, err := x.shards.update(ctx, n, 0, func(sh *shard) error {
		takeLife(&sh.Open, l)
		takeLife(&sh.Finished, l)
		return nil
	})
	return err
}

// readShards returns n shards from the first on, as one.
func (x *shardIndex) readShards(ctx context.Context, first, n int) (all shard, err error) {
	now, found := time.Now(), make([]*shard, n)
	var reading errgroup.Group
	reading.SetLimit(atOnce)
	for i := range found {
		reading.Go(func() (err error) {
			found[i], err = x.shards.read(ctx, first+i, now)
			return err
		})
	}
	if err := reading.Wait(); err != nil {
		return all, err
	}
	for _, sh := range found {
		all.Open = append(all.Open, sh.Open...)
		all.Finished = append(all.Finished, sh.Finished...)
	}
	return all, nil
}

// readMain returns the main shards as one, and the value of spilledKey, or nil.
func (x *shardIndex) readMain(ctx context.Context) (all shard, spilled []byte, err error) {
	if used, err := x.everUsed(ctx); !used {
		return all, nil, err
	}
	spilled, err = x.o.Existing.Get(ctx, []byte(spilledKey))
	if err != nil && !errors.Is(err, drivers.ErrNotFound) {
		return all, nil, err
	}
	all, err = x.readShards(ctx, 0, mainShards)
	return all, spilled, err
}

// List returns the newest cohorts. Unfinished ones come first. Of more than MaxListed cohorts, it returns a part.
func (s *Store) List(ctx context.Context) ([]Status, error) {
	index, spilled, err := s.index.readMain(ctx)
	if err != nil {
		return nil, err
	}
	for n := 0; spilled != nil && n < spillShards && len(index.Open) < MaxListed; n += spillWindow {
		more, err := s.index.readShards(ctx, mainShards+n, spillWindow)
		if err != nil {
			return nil, err
		}
		index.Open = append(index.Open, more.Open...)
	}
	newestFirst := func(a, b listed) int { return cmp.Compare(b.Opened, a.Opened) }
	slices.SortFunc(index.Open, newestFirst)
	slices.SortFunc(index.Finished, newestFirst)
	var ids []string
	for _, l := range append(index.Open, index.Finished...) {
		if len(ids) < MaxListed && !slices.Contains(ids, l.ID) { // a cohort can be in two shards for a while
			ids = append(ids, l.ID)
		}
	}
	found := make([]Status, len(ids))
	var reading errgroup.Group
	reading.SetLimit(atOnce)
	for i := range found {
		reading.Go(func() (err error) {
			if found[i], err = s.Get(ctx, ids[i]); errors.Is(err, drivers.ErrNotFound) {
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
