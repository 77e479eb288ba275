package drivertest

import (
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/guesthand/guesthand/drivers"
)

// These cases check drivers.Clearer, which a driver need not have.

func (s *bucketSuite) clear(b drivers.Bucket) {
	s.Helper()
	clearer, ok := b.(drivers.Clearer)
	if !ok {
		s.Skip("the bucket does not implement drivers.Clearer")
	}
	if err := clearer.Clear(s.ctx); err != nil {
		s.Fatalf("clear: %v", err)
	}
}

func bucketClear(s *bucketSuite) {
	value := string(make([]byte, 8<<10))
	a, b := s.both(drivers.BucketOptions{MaxKeys: 3, MaxBytes: 25 << 10})
	neighbour := s.open(s.kv, drivers.BucketOptions{Name: s.name + ".neighbour"})
	s.put(neighbour, "0", "stays", 0)
	s.clear(a) // it has never had a value
	s.put(a, "0", value, 0)
	s.put(a, "\xff", value, 0)
	s.put(a, "\x00", value, time.Hour)
	s.refused("put over the quota", a.Put(s.ctx, []byte("more"), nil, 0), drivers.ErrQuota)

	s.clear(s.open(s.other, drivers.BucketOptions{Existing: true}))
	for _, key := range []string{"0", "\xff", "\x00"} {
		s.absent(a, key)
		s.absent(b, key)
	}
	s.get(neighbour, "0", "stays")
	for _, key := range []string{"0", "1", "2"} {
		s.create(a, key, value, 0)
		s.get(b, key, value)
	}
	s.refused("put over the quota after Clear", a.Put(s.ctx, []byte("more"), nil, 0), drivers.ErrQuota)
}

// bucketClearMany has more values than a driver should delete in one step.
func bucketClearMany(s *bucketSuite) {
	const n = 600
	b := s.open(s.kv, drivers.BucketOptions{MaxKeys: n})
	s.clear(b)
	for range 2 {
		var writes errgroup.Group
		writes.SetLimit(16)
		for i := range n {
			writes.Go(func() error { return b.Create(s.ctx, fmt.Append(nil, i), nil, 0) })
		}
		if err := writes.Wait(); err != nil {
			s.Fatalf("create %d values in an empty bucket: %v", n, err)
		}
		s.clear(b)
	}
}
