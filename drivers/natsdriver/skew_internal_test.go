package natsdriver

import (
	"errors"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
)

func TestSkew(t *testing.T) {
	sent := time.Now()
	received := sent.Add(3 * time.Second)
	for at, want := range map[time.Time]int64{{}: 0, sent.Add(2 * time.Second): 0, received.Add(time.Second / 2): 0,
		received.Add(20 * time.Second): 20_000, sent.Add(-20 * time.Second): -20_000} {
		var k skew
		k.note(&jetstream.StreamInfo{TimeStamp: at}, sent, received)
		if got := k.ahead.Load(); got != want {
			t.Errorf("with the server's time %v after the request, it is %d ms ahead, want %d", at.Sub(sent), got, want)
		}
		if later := received.Add(2 * skewLasts); k.claim(received) || !k.claim(later) || k.claim(later) {
			t.Error("claim() is not true exactly once, when the measurement is old")
		}
	}
}

func TestValuesExpireByTheServersClock(t *testing.T) {
	t.Parallel()
	d, err := Open(t.Context(), Options{URL: natstest.Start(t).URL})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close(t.Context())
	open := func(ahead time.Duration) *bucket {
		b := d.newBucket(drivers.BucketOptions{Name: "clocks"})
		if err := b.setup(t.Context()); err != nil {
			t.Fatal(err)
		}
		b.skew.ahead.Store(ahead.Milliseconds())
		return b
	}
	// Both have one clock here, so the one that takes itself to be a day slow writes and reads in the other's future.
	right, slow := open(0), open(24*time.Hour)
	key := []byte("key")
	for _, c := range []struct {
		writer *bucket
		want   error
	}{{slow, nil}, {right, drivers.ErrNotFound}} {
		if err := c.writer.Put(t.Context(), key, key, time.Hour); err != nil {
			t.Fatal(err)
		}
		if _, err := slow.Get(t.Context(), key); !errors.Is(err, c.want) {
			t.Errorf("Get() = %v, want %v", err, c.want)
		}
	}
	slow.skew.measured.Store(new(time.Now().Add(-2 * skewLasts)))
	if _, err := slow.Get(t.Context(), key); err != nil {
		t.Errorf("Get() after a new measurement = %v, want the value", err)
	}
}
