package brokers_test

import (
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/redisdriver"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/fleet/brokers"
	"github.com/guesthand/guesthand/host/internal/store/cas"
)

// A driver cannot import cas.Peeker, so no compiler notices if its method stops matching.
func TestPeekReachesTheRedisDriver(t *testing.T) {
	t.Parallel()
	d, err := redisdriver.Open(t.Context(), redisdriver.Options{URL: redistest.Start(t).URL, ReapEvery: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := d.Close(t.Context()); err != nil {
			t.Error(err)
		}
	}()
	b, key := brokers.BucketOf(d, drivers.BucketOptions{Name: "b"}), []byte("k")
	if err := b.Put(t.Context(), key, []byte("v"), time.Millisecond); err != nil {
		t.Fatal(err)
	}
	hosttest.Eventually(t, time.Minute, "the value has expired", func() bool {
		value, err := cas.Read(t.Context(), b, key)
		if err != nil {
			t.Fatal(err)
		}
		return value == nil
	})
	// Only the cheap read ignores when a value expires.
	if value, err := cas.Peek(t.Context(), b, key); string(value) != "v" || err != nil {
		t.Errorf("Peek() = %q, %v; want v", value, err)
	}
}
