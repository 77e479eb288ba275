package redisdriver_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/redisdriver"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
)

func TestBuckets(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t, "proto-max-bulk-len 8mb")
	drivertest.RunBuckets(t, func(t *testing.T) drivers.KeyValue {
		d := open(t, s, redisdriver.Options{})
		t.Cleanup(func() { closeAll(t, d) })
		return d
	})
}

// Expired values do not count towards the quota, even if there are more than one write deletes. The
// quota is exact to the byte.
func TestBucketQuotaExact(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	d := open(t, s, redisdriver.Options{})
	t.Cleanup(func() { closeAll(t, d) })
	const n = 1000
	b, err := d.OpenBucket(t.Context(), drivers.BucketOptions{Name: "b", MaxKeys: n, MaxBytes: 5 * n})
	if err != nil {
		t.Fatal(err)
	}
	key := func(i int) []byte { return fmt.Appendf(nil, "%04d", i) }
	for i := range n { // the first keys expire last
		if err := b.Put(t.Context(), key(i), []byte("x"), time.Hour-time.Duration(i)*time.Millisecond); err != nil {
			t.Fatal(err)
		}
	}
	for _, k := range [][]byte{key(n), key(0)} {
		if err := b.Put(t.Context(), k, []byte("xx"), 0); !errors.Is(err, drivers.ErrQuota) {
			t.Errorf("one byte or key too many: %v", err)
		}
	}
	c := client(t, s)
	const p = "guesthand-kv:{b}:"
	for i := range n { // all have expired
		raw(t, c, "zadd", p+"ends", n-i, key(i))
	}
	if err := b.Create(t.Context(), key(0), []byte("new"), time.Hour); err != nil {
		t.Errorf("create over an ended value: %v", err)
	}
	if v, err := b.Get(t.Context(), key(0)); string(v) != "new" {
		t.Errorf("got %q, %v", v, err)
	}
	for i := range n - 1 {
		if err := b.Put(t.Context(), key(n+i), []byte("y"), 0); err != nil {
			t.Fatalf("after %d of %d: %v", i, n, err)
		}
		if i == n-3 {
			break // the new value is two bytes longer than the others
		}
	}
	if keys, bytes := raw(t, c, "hlen", p+"values"), raw(t, c, "get", p+"bytes"); keys != int64(n-1) || bytes != fmt.Sprint(5*(n-2)+7) {
		t.Errorf("%v keys of %v bytes", keys, bytes)
	}
}

// After a failover, the new primary has the same keys in another order. A listing that began before must miss none.
func TestListKeysOnAnotherServer(t *testing.T) {
	t.Parallel()
	var keys []string
	for i := range 1000 {
		keys = append(keys, fmt.Sprint(i))
	}
	var listers [2]drivers.KeyLister
	for i := range listers {
		d := open(t, redistest.Start(t), redisdriver.Options{})
		t.Cleanup(func() { closeAll(t, d) })
		b, err := d.OpenBucket(t.Context(), drivers.BucketOptions{Name: "b"})
		if err != nil {
			t.Fatal(err)
		}
		queuetest.PutKeys(t, b, keys...)
		listers[i] = b.(drivers.KeyLister)
	}
	first, next, err := listers[0].ListKeys(t.Context(), nil, "", len(keys)/2)
	if err != nil {
		t.Fatal(err)
	}
	got := queuetest.ListKeys(t, listers[1], "", next, 0, nil)
	for _, key := range first {
		got = append(got, string(key))
	}
	slices.Sort(got)
	if n := len(slices.Compact(got)); n != len(keys) {
		t.Errorf("the listing has %d keys, want %d", n, len(keys))
	}
}

func BenchmarkListKeys(b *testing.B) {
	s := redistest.Start(b)
	d := open(b, s, redisdriver.Options{})
	b.Cleanup(func() { closeAll(b, d) })
	c := client(b, s)
	queuetest.BenchListKeys(b, d, redisdriver.Caps(), func(bucket string, n int) {
		const step = 50_000 // a longer script could outlast the client's timeout
		for from := 1; from <= n; from += step {
			raw(b, c, "eval", `for i = tonumber(ARGV[1]), tonumber(ARGV[2]) do redis.call('HSET', KEYS[1], i, '') end return 0`,
				1, "guesthand-kv:{"+bucket+"}:values", from, min(from+step-1, n))
		}
	})
}
