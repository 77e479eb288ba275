package natsdriver_test

import (
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/natsdriver"
)

// Through a leaf node, messages, counts, dead letters and values are all in the named domain.
func TestDomain(t *testing.T) {
	t.Parallel()
	hub, leaf := hubAndLeaf(t)
	var d *natsdriver.Driver
	eventually(t, "the leaf node reaches the hub", func() bool {
		d, _ = natsdriver.Open(t.Context(), natsdriver.Options{URL: leaf.URL, Domain: "hub"})
		return d != nil
	})
	defer closeAll(t, d)
	q := openQueue(t, d, drivers.QueueOptions{})
	queuetest.SendIDs(t, q, "1")
	settle(t, q, requeue(receive(t, q, 1)[0], drivers.Tally{Failures: 1}))
	again := receive(t, q, 1)[0]
	if again.Carry.Failures != 1 {
		t.Errorf("the carry is %+v", again.Carry)
	}
	settle(t, q, bury(again))
	b, err := d.OpenBucket(t.Context(), drivers.BucketOptions{Name: "b"})
	if err == nil {
		err = b.Put(t.Context(), []byte("k"), []byte("v"), 0)
	}
	if err != nil {
		t.Fatal(err)
	}
	if keys := queuetest.ListKeys(t, b.(drivers.KeyLister), "", "", 0, nil); len(keys) != 1 {
		t.Errorf("ListKeys() = %q, want k", keys)
	}
	if v, err := b.Get(t.Context(), []byte("k")); err != nil || string(v) != "v" {
		t.Errorf("the value is %q, %v", v, err)
	}
	queuetest.HasCounts(t, opened(t, hub, natsdriver.Options{}, drivers.QueueOptions{SendOnly: true}), drivers.Counts{Dead: 1})

	_, err = natsdriver.Open(t.Context(), natsdriver.Options{URL: leaf.URL, Domain: "other"})
	if err == nil || !strings.Contains(err.Error(), "does not reach the JetStream domain other") {
		t.Errorf("an unknown domain: %v", err)
	}
}
