package queuetest

import (
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/guesthand/guesthand/drivers"
)

// LeavingRoom opens a bucket with LeaveRoom, and with a quota that is larger than the broker.
func LeavingRoom(t *testing.T, kv drivers.KeyValue) drivers.Bucket {
	t.Helper()
	b, err := kv.OpenBucket(t.Context(), drivers.BucketOptions{Name: "modules", MaxBytes: 1 << 30, LeaveRoom: true})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// FillKeys is how many values FillBucket tries at most. Their keys are the numbers from 0.
const FillKeys = 128

// FillBucket stores values of 512 KiB, eight at once as a deploy does, and returns how many fit. The others must fail with ErrQuota.
func FillBucket(t *testing.T, b drivers.Bucket) int {
	t.Helper()
	value := make([]byte, 512<<10)
	rand.Read(value)
	var next, stored atomic.Int32
	var writers sync.WaitGroup
	for range 8 {
		writers.Go(func() {
			for n := next.Add(1) - 1; n < FillKeys; n = next.Add(1) - 1 {
				err := b.Put(t.Context(), fmt.Append(nil, n), value, 0)
				if errors.Is(err, drivers.ErrQuota) {
					return
				}
				if err != nil {
					t.Errorf("Put() into a broker that fills up = %v, want ErrQuota", err)
					return
				}
				stored.Add(1)
			}
			t.Errorf("the bucket took %d values, want ErrQuota before that", FillKeys)
		})
	}
	writers.Wait()
	return int(stored.Load())
}

// PutKeys stores an empty value for each key, in the fastest way that the bucket has.
func PutKeys(t testing.TB, b drivers.Bucket, keys ...string) {
	t.Helper()
	errs := make([]error, 32) // one for each writer
	if bulk, ok := b.(drivers.BulkWriter); ok {
		writes := make([]drivers.BucketWrite, len(keys))
		for i, key := range keys {
			writes[i].Key = []byte(key)
		}
		errs = bulk.WriteMany(t.Context(), writes)
	} else {
		var writers sync.WaitGroup
		for w := range errs {
			writers.Go(func() {
				for i := w; i < len(keys) && errs[w] == nil; i += len(errs) {
					errs[w] = b.Put(t.Context(), []byte(keys[i]), nil, 0)
				}
			})
		}
		writers.Wait()
	}
	if err := errors.Join(errs...); err != nil {
		t.Fatalf("put %d keys: %v", len(keys), err)
	}
}

// ListKeys returns the keys of all pages from a cursor on, sorted and without repeats. It calls onPage, if any, after each page.
func ListKeys(t testing.TB, l drivers.KeyLister, prefix, after string, limit int, onPage func()) (all []string) {
	t.Helper()
	for range 1000 {
		keys, next, err := l.ListKeys(t.Context(), []byte(prefix), after, limit)
		if err != nil || len(keys) > drivers.MaxListed || (limit > 0 && len(keys) > limit) {
			t.Fatalf("ListKeys(%q, %q, %d) = %d keys, %v; want no error, and no more than the limit", prefix, after, limit, len(keys), err)
		}
		for _, key := range keys {
			all = append(all, string(key))
		}
		if onPage != nil {
			onPage()
		}
		if after = next; after == "" {
			slices.Sort(all)
			return slices.Compact(all)
		}
	}
	t.Fatalf("the listing has not ended after 1000 pages with %d keys", len(all))
	return nil
}
