package queuetest

import (
	"crypto/rand"
	"errors"
	"fmt"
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
