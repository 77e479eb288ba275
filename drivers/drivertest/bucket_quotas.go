package drivertest

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
)

// These cases check a bucket's limits.

func bucketMaxKeys(s *bucketSuite) {
	const n = 5
	b := s.open(s.kv, drivers.BucketOptions{MaxKeys: n})
	for i := range n {
		s.create(b, fmt.Sprint(i), "v", 0)
	}
	s.refused("put over the quota", b.Put(s.ctx, []byte("more"), nil, 0), drivers.ErrQuota)
	s.refused("create over the quota", b.Create(s.ctx, []byte("more"), nil, time.Hour), drivers.ErrQuota)
	s.refused("create of what is there", b.Create(s.ctx, []byte("0"), nil, 0), drivers.ErrExists)
	s.put(b, "0", "replaced", 0)
	s.get(b, "0", "replaced")
	s.absent(b, "more")
	if err := b.Delete(s.ctx, []byte("1")); err != nil {
		s.Fatal(err)
	}
	s.put(b, "more", "v", 0)
	s.refused("put over the quota again", b.Put(s.ctx, []byte("1"), nil, 0), drivers.ErrQuota)
	free := s.open(s.kv, drivers.BucketOptions{Name: s.name + "-free"})
	for i := range 2 * n {
		s.put(free, fmt.Sprint(i), "v", 0)
	}
}

func bucketWriteMany(s *bucketSuite) {
	const n = 300
	b := s.open(s.kv, drivers.BucketOptions{MaxKeys: n})
	bulk, ok := b.(drivers.BulkWriter)
	if !ok {
		s.Skip("the bucket does not implement drivers.BulkWriter")
	}
	writes := []drivers.BucketWrite{{Key: []byte("absent"), Delete: true}}
	for i := range n {
		writes = append(writes, drivers.BucketWrite{Key: fmt.Append(nil, i), Value: []byte("v"), TTL: time.Hour})
	}
	writes = append(writes, drivers.BucketWrite{Key: []byte("more")}, drivers.BucketWrite{},
		drivers.BucketWrite{Key: []byte("0"), Delete: true}, drivers.BucketWrite{Key: []byte("empty")})
	want := make([]error, len(writes))
	want[n+1], want[n+2] = drivers.ErrQuota, drivers.ErrInvalid
	for i, err := range bulk.WriteMany(s.ctx, writes) {
		s.refused(fmt.Sprint("write ", i), err, want[i])
	}
	s.absent(b, "0")
	s.absent(b, "more")
	s.get(b, fmt.Sprint(n-1), "v")
	s.get(b, "empty", "")
}

// bucketDeleteMany: deletions alone give their room back, and leave the same keys of another bucket.
func bucketDeleteMany(s *bucketSuite) {
	const n = 300
	b, other := s.open(s.kv, drivers.BucketOptions{MaxKeys: n}), s.open(s.kv, drivers.BucketOptions{Name: s.name + "-other"})
	bulk, ok := b.(drivers.BulkWriter)
	if !ok {
		s.Skip("the bucket does not implement drivers.BulkWriter")
	}
	s.put(other, "1", "v", 0)
	var keys []string
	deletions := []drivers.BucketWrite{{Key: []byte("absent"), Delete: true}, {Key: []byte("1"), Delete: true}}
	for i := range n {
		keys = append(keys, fmt.Sprint(i))
		deletions = append(deletions, drivers.BucketWrite{Key: fmt.Append(nil, i+1), Delete: true})
	}
	queuetest.PutKeys(s, b, keys...)
	s.refused("deletions", errors.Join(bulk.WriteMany(s.ctx, deletions)...), nil)
	s.get(b, "0", "")
	s.get(other, "1", "v")
	s.absent(b, "1")
	s.absent(b, fmt.Sprint(n-1))
	queuetest.PutKeys(s, b, keys...)
	s.refused("put over the quota", b.Put(s.ctx, []byte("more"), nil, 0), drivers.ErrQuota)
}

func bucketReadMany(s *bucketSuite) {
	b := s.bucket()
	bulk, ok := b.(drivers.BulkReader)
	if !ok {
		s.Skip("the bucket does not implement drivers.BulkReader")
	}
	s.put(b, "expired", "v", time.Millisecond)
	s.put(b, "empty", "", 0)
	s.put(b, "bytes", "\x00\xff", time.Hour)
	queuetest.Eventually(s, "the value expires", func() bool {
		_, err := b.Get(s.ctx, []byte("expired"))
		return errors.Is(err, drivers.ErrNotFound)
	})
	keys := slices.Repeat([][]byte{[]byte("absent"), []byte("bytes"), []byte("expired"), []byte("empty"), []byte("absent")}, 60)
	want := slices.Repeat([][]byte{nil, []byte("\x00\xff"), nil, {}, nil}, 60)
	if got, err := bulk.ReadMany(s.ctx, keys); err != nil || !reflect.DeepEqual(got, want) {
		s.Fatalf("ReadMany() = %#v, %v; want %#v", got, err, want)
	}
	_, err := bulk.ReadMany(s.ctx, [][]byte{nil})
	s.refused("an empty key", err, drivers.ErrInvalid)
}

func bucketMaxBytes(s *bucketSuite) {
	value := strings.Repeat("v", 8<<10)
	b := s.open(s.kv, drivers.BucketOptions{MaxBytes: int64(8 * len(value))})
	stored := 0
	for ; stored < 16; stored++ {
		err := b.Put(s.ctx, fmt.Append(nil, stored), []byte(value), 0)
		if errors.Is(err, drivers.ErrQuota) {
			break
		}
		if err != nil {
			s.Fatal(err)
		}
	}
	// A broker may count a few bytes extra for each key.
	if stored < 7 || stored > 12 {
		s.Fatalf("%d values of an eighth of the quota were stored", stored)
	}
	s.refused("create over the quota", b.Create(s.ctx, []byte("more"), []byte(value), 0), drivers.ErrQuota)
	s.put(b, "0", strings.Repeat("w", len(value)), 0)
	s.put(b, "1", "small", 0)
	s.put(b, "more", value[:4<<10], 0)
	err := b.Put(s.ctx, []byte("0"), bytes.Repeat([]byte("w"), 20*len(value)), 0)
	if !errors.Is(err, drivers.ErrQuota) && !errors.Is(err, drivers.ErrTooLarge) {
		s.Fatalf("a value larger than the bucket: %v, want ErrQuota or ErrTooLarge", err)
	}
	s.get(b, "0", strings.Repeat("w", len(value)))
}

func bucketExpiredFrees(s *bucketSuite) {
	b := s.open(s.kv, drivers.BucketOptions{MaxKeys: 2})
	s.put(b, "a", "v", 500*time.Millisecond)
	s.put(b, "b", "v", 0)
	queuetest.Eventually(s, "the expired value makes room", func() bool {
		err := b.Create(s.ctx, []byte("c"), []byte("v"), 0)
		if err != nil && !errors.Is(err, drivers.ErrQuota) {
			s.Fatal(err)
		}
		return err == nil
	})
	s.get(b, "b", "v")
}

// bucketFullAtOnce: concurrent writes of one host fill a bucket exactly, and can replace its values afterwards.
func bucketFullAtOnce(s *bucketSuite) {
	const n = 40
	b := s.open(s.kv, drivers.BucketOptions{MaxKeys: n})
	for range 2 {
		var stored atomic.Int32
		var writes sync.WaitGroup
		for i := range 2 * n {
			writes.Go(func() {
				if err := b.Put(s.ctx, fmt.Append(nil, i), []byte("v"), time.Hour); err == nil {
					stored.Add(1)
				} else if !errors.Is(err, drivers.ErrQuota) {
					s.Errorf("put %d: %v", i, err)
				}
			})
		}
		if writes.Wait(); stored.Load() != n {
			s.Fatalf("%d of %d writes have succeeded, want %d", stored.Load(), 2*n, n)
		}
	}
}

// bucketQuotaRaised: the latest opening sets the quota.
func bucketQuotaRaised(s *bucketSuite) {
	small := s.open(s.kv, drivers.BucketOptions{MaxKeys: 1, MaxBytes: 1 << 20})
	s.put(small, "a", "v", 0)
	s.refused("put over the quota", small.Put(s.ctx, []byte("b"), nil, 0), drivers.ErrQuota)
	large := s.open(s.kv, drivers.BucketOptions{MaxKeys: 3, MaxBytes: 2 << 20})
	s.get(large, "a", "v")
	s.put(large, "b", "v", 0)
	s.put(large, "c", "v", 0)
	s.refused("put over the quota", large.Put(s.ctx, []byte("d"), nil, 0), drivers.ErrQuota)
}

// bucketTooLarge: the error for a value that is too large for the broker is ErrTooLarge.
func bucketTooLarge(s *bucketSuite) {
	b := s.bucket()
	value := bytes.Repeat([]byte("v"), 10<<20)
	for name, err := range map[string]error{
		"put":    b.Put(s.ctx, []byte("a"), value, 0),
		"create": b.Create(s.ctx, []byte("b"), value, 0),
	} {
		if err != nil && !errors.Is(err, drivers.ErrTooLarge) {
			s.Errorf("%s of 10 MiB: %v, want ErrTooLarge", name, err)
		}
	}
}

func bucketSize(s *bucketSuite) {
	const n, valueSize = 4, 8 << 10
	o := drivers.BucketOptions{MaxKeys: 2 * n, MaxBytes: 1 << 20, Expendable: true}
	b := s.open(s.kv, o)
	if _, ok := b.(drivers.Sizer); !ok {
		s.Skip("the bucket does not implement drivers.Sizer")
	}
	o.Existing = true
	reader := s.open(s.other, o)
	has := func(keys int) {
		s.Helper()
		for _, b := range []drivers.Bucket{b, reader} {
			got, err := b.(drivers.Sizer).Size(s.ctx)
			// A broker may count a few bytes extra for each key.
			right := got.Keys == keys && got.Bytes >= int64(keys*valueSize) && got.Bytes <= int64(keys*(valueSize+512))
			if err != nil || !right || got.MaxKeys != o.MaxKeys || got.MaxBytes < o.MaxBytes || got.MaxBytes > 2*o.MaxBytes {
				s.Fatalf("Size() = %+v, %v; want %d values of %d bytes, and the quota of %+v", got, err, keys, valueSize, o)
			}
		}
	}
	has(0)
	for i := range 2 * n {
		s.put(b, fmt.Sprint(i%n), strings.Repeat("v", valueSize), time.Hour)
	}
	has(n)
	if err := b.Delete(s.ctx, []byte("0")); err != nil {
		s.Fatal(err)
	}
	has(n - 1)
}

// bucketShed: the values go in the order of their last writes, and the room is free at once.
func bucketShed(s *bucketSuite) {
	const n, valueSize = 40, 8 << 10
	b := s.open(s.kv, drivers.BucketOptions{MaxKeys: n})
	shedder, ok := b.(drivers.Shedder)
	if !ok {
		s.Skip("the bucket does not implement drivers.Shedder")
	}
	value := strings.Repeat("v", valueSize)
	for i := range n {
		s.put(b, fmt.Sprint(i), value, time.Hour)
	}
	for i := 1; i < n/2; i++ { // so the oldest are 0, and then those from n/2 on
		s.put(b, fmt.Sprint(i), value, time.Hour)
	}
	deleted, err := shedder.Shed(s.ctx, 8*valueSize)
	if err != nil || deleted < 4 || deleted > 12 {
		s.Fatalf("Shed() of the bytes of 8 values = %d, %v", deleted, err)
	}
	for i := range n {
		if i == 0 || i >= n/2 && i < n/2+deleted-1 {
			s.absent(b, fmt.Sprint(i))
		} else {
			s.get(b, fmt.Sprint(i), value)
		}
	}
	for i := range deleted {
		s.put(b, fmt.Sprint("new", i), value, time.Hour)
	}
	for _, want := range []int{n, 0} {
		if deleted, err := shedder.Shed(s.ctx, 2*n*valueSize); err != nil || deleted != want {
			s.Fatalf("Shed() of everything = %d, %v; want %d", deleted, err, want)
		}
	}
}
