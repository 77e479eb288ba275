package cohort

import (
	"context"
	"slices"
	"time"

	"github.com/guesthand/guesthand/host/internal/store/cas"
)

// JoinIndex lists the cohorts of one bucket in another one, to which they have been copied. Only a listed cohort times out.
func JoinIndex(ctx context.Context, from, to cas.ReadBucket) error {
	source, target := &New(Options{Existing: from}).index, &New(Options{Bucket: to, Existing: to}).index
	_, spilled, err := source.readMain(ctx)
	shards := mainShards
	if spilled != nil {
		shards += spillShards
	}
	for n := 0; n < shards && err == nil; n++ {
		var moved *shard
		if moved, err = source.shards.read(ctx, n, time.Now()); err != nil || len(moved.Open) == 0 {
			continue
		}
		_, err = target.shards.update(ctx, n, 0, func(sh *shard) error {
			for _, l := range moved.Open {
				if !slices.Contains(sh.Open, l) && !slices.Contains(sh.Finished, l) {
					sh.Open = append(sh.Open, l)
				}
			}
			return nil
		})
	}
	return err
}

// HasOpen reports whether the store is known to have a cohort that has not ended.
func (s *Store) HasOpen(ctx context.Context) bool {
	index, spilled, err := s.index.readMain(ctx)
	return err == nil && (len(index.Open) > 0 || spilled != nil)
}
