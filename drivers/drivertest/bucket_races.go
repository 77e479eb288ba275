package drivertest

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
)

// These cases use a bucket from many goroutines at once.

// race lets 16 goroutines create the same key at once, on both connections. Exactly one must win,
// and the key must have its value.
func (s *bucketSuite) race(a, b drivers.Bucket, key string) {
	s.Helper()
	const each = 8
	var wg sync.WaitGroup
	var won atomic.Int32
	var winner atomic.Value
	start := make(chan struct{})
	for i := range 2 * each {
		bucket, value := a, fmt.Sprintf("value %d", i)
		if i%2 == 1 {
			bucket = b
		}
		wg.Go(func() {
			<-start
			switch err := bucket.Create(s.ctx, []byte(key), []byte(value), 0); {
			case err == nil:
				won.Add(1)
				winner.Store(value)
			case !errors.Is(err, drivers.ErrExists):
				s.Errorf("create %q: %v", key, err)
			}
		})
	}
	close(start)
	wg.Wait()
	if n := won.Load(); n != 1 {
		s.Fatalf("%d of %d created %q, want 1", n, 2*each, key)
	}
	s.get(b, key, winner.Load().(string))
}

func bucketCreateOnce(s *bucketSuite) {
	a, b := s.both(drivers.BucketOptions{})
	for i := range queuetest.Size(20, 1000) {
		s.race(a, b, fmt.Sprintf("key %d", i))
	}
}

// bucketCreateOnceInNew races in buckets that both connections open at that moment, as hosts do with their first messages.
func bucketCreateOnceInNew(s *bucketSuite) {
	for i := range queuetest.Size(3, 20) {
		o := drivers.BucketOptions{Name: fmt.Sprint(s.name, "-", i)}
		var errs [2]error
		var wg sync.WaitGroup
		for k, kv := range []drivers.KeyValue{s.kv, s.other} {
			wg.Go(func() {
				var b drivers.Bucket
				if b, errs[k] = kv.OpenBucket(s.ctx, o); errs[k] == nil {
					errs[k] = b.Create(s.ctx, []byte("key"), nil, 0)
				}
			})
		}
		wg.Wait()
		if !errors.Is(cmp.Or(errs[:]...), drivers.ErrExists) || errs[0] != nil && errs[1] != nil {
			s.Fatalf("bucket %d: the results are %v, want one winner", i, errs)
		}
	}
}

// bucketCreateOnceExpired is bucketCreateOnce with keys whose value has just expired.
func bucketCreateOnceExpired(s *bucketSuite) {
	a, b := s.both(drivers.BucketOptions{})
	for i := range 3 {
		key := fmt.Sprintf("key %d", i)
		s.create(a, key, "old", 300*time.Millisecond)
		queuetest.Eventually(s, "the value expires", func() bool {
			_, err := b.Get(s.ctx, []byte(key))
			return errors.Is(err, drivers.ErrNotFound)
		})
		s.race(a, b, key)
	}
}

// bucketReplaceOnce counts on both connections at once. No step may get lost.
func bucketReplaceOnce(s *bucketSuite) {
	const each = 4
	steps := queuetest.Size(10, 100)
	a, b := s.both(drivers.BucketOptions{})
	s.create(a, "n", "0", 0)
	var wg sync.WaitGroup
	for i := range 2 * each {
		bucket := a
		if i%2 == 1 {
			bucket = b
		}
		wg.Go(func() {
			for done := 0; done < steps; {
				old, err := bucket.Get(s.ctx, []byte("n"))
				if err != nil {
					s.Errorf("get: %v", err)
					return
				}
				n, _ := strconv.Atoi(string(old))
				switch err := s.replace(bucket, "n", string(old), strconv.Itoa(n+1), 0); {
				case err == nil:
					done++
				case !errors.Is(err, drivers.ErrNotFound):
					s.Errorf("replace: %v", err)
					return
				}
			}
		})
	}
	wg.Wait()
	s.get(b, "n", strconv.Itoa(2*each*steps))
}

// bucketManyAtOnce: each goroutine reads what it wrote while others write.
func bucketManyAtOnce(s *bucketSuite) {
	a, b := s.both(drivers.BucketOptions{MaxKeys: 1000, MaxBytes: 1 << 20})
	var wg sync.WaitGroup
	for g := range 8 {
		wg.Go(func() {
			key := fmt.Appendf(nil, "key.%d", g)
			for i := range 25 {
				value := fmt.Appendf(nil, "%d of %d", i, g)
				if err := a.Put(s.ctx, key, value, time.Duration(i%2)*time.Hour); err != nil {
					s.Errorf("put: %v", err)
					return
				}
				if got, err := b.Get(s.ctx, key); err != nil || !bytes.Equal(got, value) {
					s.Errorf("get: %q, %v; want %q", got, err, value)
					return
				}
				if err := b.Delete(s.ctx, key); err != nil {
					s.Errorf("delete: %v", err)
					return
				}
				if err := b.Create(s.ctx, key, value, 0); err != nil {
					s.Errorf("create: %v", err)
					return
				}
			}
		})
	}
	wg.Wait()
}
