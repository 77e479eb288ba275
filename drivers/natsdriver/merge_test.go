package natsdriver_test

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/natsdriver"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
)

// If both servers have a key, Move keeps the present value, unless the bucket has a way to merge the two.
func TestMoveMerges(t *testing.T) {
	t.Parallel()
	ctx, key := t.Context(), []byte("k")
	from := openURL(t, natsdriver.Options{URL: natstest.Start(t).URL})
	to := openURL(t, natsdriver.Options{URL: natstest.Start(t).URL,
		Merge: map[string]func(moved, present []byte) ([]byte, error){
			"merged.values": func(moved, present []byte) ([]byte, error) { return slices.Concat(moved, present), nil }}})
	put := func(d *natsdriver.Driver, name, value string) drivers.Bucket {
		b, err := d.OpenBucket(ctx, drivers.BucketOptions{Name: name})
		if err == nil {
			err = b.Put(ctx, key, []byte(value), 0)
		}
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	wanted := map[drivers.Bucket]string{}
	for name, want := range map[string]string{"merged.values": "oldnew", "other": "new"} {
		put(from, name, "old")
		wanted[put(to, name, "new")] = want
	}
	if err := from.Move(ctx, to, func(natsdriver.Moved) {}); err != nil {
		t.Fatal(err)
	}
	for b, want := range wanted {
		if got, err := b.Get(ctx, key); err != nil || string(got) != want {
			t.Errorf("the value is %q, %v; want %q", got, err, want)
		}
	}
}

// The host brings its pauses and erasures over in AfterValues. A message that moved without them could run.
func TestNoMessageMovesUnlessAfterValuesSucceeds(t *testing.T) {
	t.Parallel()
	o, refusal := newShop(t, streamConfig{}), errors.New("the pauses cannot be read")
	o.check(o.js.Publish(t.Context(), paid, nil))
	to := openURL(t, natsdriver.Options{URL: natstest.Start(t).URL,
		AfterValues: func(context.Context, drivers.KeyValue, drivers.KeyValue) error { return refusal }})
	err := openURL(t, natsdriver.Options{URL: o.server.URL}).Move(t.Context(), to, func(m natsdriver.Moved) { t.Errorf("moved %+v", m) })
	if !errors.Is(err, refusal) {
		t.Errorf("Move() = %v, want %v", err, refusal)
	}
}
