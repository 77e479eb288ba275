package natsdriver_test

import (
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/natsdriver"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
)

type replacingBucket interface {
	drivers.Bucket
	drivers.Replacer
}

// race calls f for all buckets at once, and returns the indexes of the calls that succeeded. The others must return lost.
func race(t *testing.T, bs []replacingBucket, lost error, f func(i int, b replacingBucket) error) (winners []int) {
	t.Helper()
	errs := make([]error, len(bs))
	var calls sync.WaitGroup
	for i, b := range bs {
		calls.Go(func() { errs[i] = f(i, b) })
	}
	calls.Wait()
	for i, err := range errs {
		if err == nil {
			winners = append(winners, i)
		} else if !errors.Is(err, lost) {
			t.Errorf("a call failed: %v", err)
		}
	}
	return winners
}

// On a cluster a write takes time. Still each race for a key has one winner, whose value all hosts then see.
func TestOneWinnerOnCluster(t *testing.T) {
	t.Parallel()
	c, ctx := natstest.StartCluster(t, 3), t.Context()
	opened := 0
	drivertest.RunBucketRaces(t, func(t *testing.T) drivers.KeyValue {
		opened++
		return openURL(t, natsdriver.Options{URL: c.Nodes[opened%len(c.Nodes)].URL})
	})
	var bs []replacingBucket // two over each node
	for _, n := range c.Nodes {
		b, err := openURL(t, natsdriver.Options{URL: n.URL}).OpenBucket(ctx, drivers.BucketOptions{Name: "b"})
		if err != nil {
			t.Fatal(err)
		}
		bs = append(bs, b.(replacingBucket), b.(replacingBucket))
	}
	for n := range queuetest.Size(40, 1000) {
		key := fmt.Append(nil, "key", n)
		won := func(what string, winners []int) []byte {
			got, err := bs[0].Get(ctx, key)
			if len(winners) != 1 || err != nil || string(got) != fmt.Sprint(what, winners[0]) {
				t.Fatalf("%s %s: the winners are %v, and the value is %q, %v", what, key, winners, got, err)
			}
			return got
		}
		create := func(i int, b replacingBucket) error { return b.Create(ctx, key, fmt.Append(nil, "create", i), 0) }
		old := won("create", race(t, bs, drivers.ErrExists, create))
		replace := func(i int, b replacingBucket) error {
			return b.Replace(ctx, key, old, fmt.Append(nil, "replace", i), 0)
		}
		old = won("replace", race(t, bs, drivers.ErrNotFound, replace))

		// Whichever comes first, the key is gone afterwards, and one call has deleted it.
		deleted := 0
		for _, i := range race(t, bs, drivers.ErrNotFound, func(i int, b replacingBucket) error {
			if i%2 == 0 {
				return b.Delete(ctx, key)
			}
			return b.Replace(ctx, key, old, []byte("late"), 0)
		}) {
			deleted += 1 - i%2
		}
		if got, err := bs[0].Get(ctx, key); deleted != 1 || !errors.Is(err, drivers.ErrNotFound) {
			t.Fatalf("%d calls deleted %s, and its value is %q, %v", deleted, key, got, err)
		}
		old = won("create", race(t, bs, drivers.ErrExists, create))

		// A write of the same value makes no Replace lose.
		same := func(_ int, b replacingBucket) error { return b.Replace(ctx, key, old, old, 0) }
		if winners := race(t, bs[1:4], drivers.ErrNotFound, same); len(winners) != 3 {
			t.Fatalf("%s kept its value, but only the calls %v found it", key, winners)
		}
	}
}
