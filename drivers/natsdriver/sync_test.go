package natsdriver_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/natsdriver"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
)

// notingDisk notes what the driver waits for. The embedded broker's tests show what that means in a power cut.
type notingDisk struct {
	mu        sync.Mutex
	calls     []string
	deletions []natsdriver.Deletion
}

func (d *notingDisk) note(call string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.calls = append(d.calls, call)
	return nil
}

func (d *notingDisk) take() (calls []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	calls, d.calls = d.calls, nil
	return calls
}

func (d *notingDisk) SyncMessages(_ context.Context, stream string) error { return d.note(stream) }
func (d *notingDisk) SyncSettings(context.Context, string) error          { return nil }
func (d *notingDisk) SyncPromotion(context.Context, string) error         { return nil }
func (d *notingDisk) Deletions() []natsdriver.Deletion                    { return d.deletions }

func (d *notingDisk) SyncDeletion(_ context.Context, what natsdriver.Deletion) error {
	return d.note("deletion in " + what.Stream)
}

func TestOrderOfSyncs(t *testing.T) {
	const work, tallies, dead, values = "guesthand_q", "KV_guesthand-tally_q", "guesthand-dead_q", "KV_guesthand-kv_b"
	for _, lazy := range []bool{false, true} {
		var disk notingDisk
		d := open(t, natstest.Start(t), natsdriver.Options{Disk: &disk, LazyWrites: lazy})
		q := openQueue(t, d, drivers.QueueOptions{})
		b, err := d.OpenBucket(t.Context(), drivers.BucketOptions{Name: "b"})
		if err != nil {
			t.Fatal(err)
		}
		queuetest.Bury(t, q, 1) // so that the setup's lazy writes are synced
		disk.take()
		var ds []*drivers.Delivery
		for _, step := range []struct {
			name           string
			do             func()
			strict, lazily []string
		}{
			{"a send", func() { queuetest.SendIDs(t, q, "a", "b", "c") }, []string{work}, nil},
			{"their delivery", func() { ds = receive(t, q, 3) }, []string{work}, nil},
			{"a value", func() { err = b.Put(t.Context(), []byte("k"), nil, 0) }, []string{values}, nil},
			{"an acknowledgement", func() { queuetest.SettleAll(t, q, drivers.Ack, ds[0]) }, nil, []string{values}},
			{"a deletion", func() { err = b.Delete(t.Context(), []byte("k")) },
				[]string{work, "deletion in " + values}, []string{work, "deletion in " + values}},
			{"a dead letter", func() { queuetest.SettleAll(t, q, drivers.Dead, ds[1]) }, []string{dead}, []string{dead}},
			{"a retry", func() { queuetest.SettleAll(t, q, drivers.Requeue, ds[2]) }, []string{tallies}, nil},
		} {
			step.do()
			want := step.strict
			if lazy {
				want = step.lazily
			}
			if got := disk.take(); err != nil || !slices.Equal(got, want) {
				t.Errorf("lazy %t: %s has synced %q, %v, want %q", lazy, step.name, got, err, want)
			}
		}
		closeAll(t, d)
	}
}

func TestOpenRepeatsDeletions(t *testing.T) {
	s := natstest.Start(t)
	before := open(t, s, natsdriver.Options{})
	defer closeAll(t, before)
	q := openQueue(t, before, drivers.QueueOptions{})
	queuetest.SendIDs(t, q, "a", "b")
	b, err := before.OpenBucket(t.Context(), drivers.BucketOptions{Name: "b"})
	if err != nil {
		t.Fatal(err)
	}
	queuetest.PutKeys(t, b, "k")
	closeAll(t, open(t, s, natsdriver.Options{Disk: &notingDisk{deletions: []natsdriver.Deletion{
		{Stream: "guesthand_q", Seq: 1}, {Stream: "KV_guesthand-kv_b", Subject: "$KV.guesthand-kv_b.k", Seq: 1}, {Stream: "gone", Seq: 1},
	}}}))
	if _, err := b.Get(t.Context(), []byte("k")); !errors.Is(err, drivers.ErrNotFound) {
		t.Errorf("Get() = %v, want ErrNotFound", err)
	}
	if got := receive(t, q, 1)[0].ID; got != "b" {
		t.Errorf("received %s, want b", got)
	}
}
