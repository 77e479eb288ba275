package embeddeddriver_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/embeddeddriver"
)

// keeper replaces and removes values. It is killed before the server has written its index.
func keeper(ctx context.Context, d *embeddeddriver.Driver, q drivers.Queue) error {
	b, err := d.OpenBucket(ctx, drivers.BucketOptions{Name: "b", MaxKeys: 100})
	if err != nil {
		return err
	}
	put := func(key, value string, ttl time.Duration) {
		err = errors.Join(err, b.Put(ctx, []byte(key), []byte(value), ttl))
	}
	put("deleted", "first", 0)
	put("deleted", "second", 0)
	put("expired", "first", 0)
	put("expired", "second", time.Second)
	put("made again", "first", time.Second)
	put("kept", "first", 0)
	put("kept", "second", 0)
	err = errors.Join(err, b.Delete(ctx, []byte("deleted")))
	for _, key := range []string{"expired", "made again"} {
		for getErr := error(nil); !errors.Is(getErr, drivers.ErrNotFound) && err == nil; {
			_, getErr = b.Get(ctx, []byte(key))
			time.Sleep(10 * time.Millisecond)
		}
	}
	err = errors.Join(err, b.Create(ctx, []byte("made again"), []byte("second"), 0),
		b.Delete(ctx, []byte("made again")))
	for n := 0; n != 1 && err == nil; { // until the server has removed the expired values, and only "kept" is left
		n, err = messagesIn(ctx, d, "KV_guesthand-kv_b")
		time.Sleep(10 * time.Millisecond)
	}
	put("last", "first", 0)
	if err != nil {
		return err
	}
	// The tally of a message that fails twice and then succeeds is replaced, then removed.
	for failures := range 3 {
		ds, err := q.Receive(ctx, 1)
		if err != nil {
			return err
		}
		s := drivers.Settlement{Delivery: ds[0], Verdict: drivers.Requeue, Carry: ds[0].Carry}
		s.Carry.Failures++
		if failures == 2 {
			s.Verdict = drivers.Ack
		}
		if err := q.Settle(ctx, []drivers.Settlement{s})[0]; err != nil {
			return err
		}
	}
	fmt.Println("kept")
	return nil
}

// TestKillKeepsValuesGone: a deleted or expired value does not come back, and neither does the value before it.
func TestKillKeepsValuesGone(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	d, q := openStoreWith(t, dir, killedOptions)
	send(t, q, drivers.Message{ID: "a", Job: "job"})
	closeAll(t, d)
	p := start(t, "keeper", dir)
	if got := p.says(t); got != "kept" {
		t.Fatal(got)
	}
	p.kill()
	d, _ = openStoreWith(t, dir, killedOptions)
	b, err := d.OpenBucket(t.Context(), drivers.BucketOptions{Name: "b", MaxKeys: 100})
	if err != nil {
		t.Fatal(err)
	}
	for key, want := range map[string]string{"deleted": "", "expired": "", "made again": "", "kept": "second",
		"last": "first"} {
		got, err := b.Get(t.Context(), []byte(key))
		if string(got) != want || (want == "") != errors.Is(err, drivers.ErrNotFound) {
			t.Errorf("%s: %q, %v; want %q", key, got, err, want)
		}
	}
	if n, err := messagesIn(t.Context(), d, "KV_guesthand-tally_q"); n != 1 || err != nil {
		t.Errorf("%d messages among the tallies, %v; want the birth mark only", n, err)
	}
}

func messagesIn(ctx context.Context, d *embeddeddriver.Driver, stream string) (int, error) {
	nc, err := d.Connect()
	if err != nil {
		return 0, err
	}
	defer nc.Close()
	js, err := jetstream.New(nc)
	if err != nil {
		return 0, err
	}
	s, err := js.Stream(ctx, stream)
	if err != nil {
		return 0, err
	}
	return int(s.CachedInfo().State.Msgs), nil
}
