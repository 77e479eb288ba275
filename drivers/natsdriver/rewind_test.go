package natsdriver_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/natsdriver"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
)

// inBothRewinds runs a test with a server that rewind restores from a backup, and with one that it empties. The backup has
// the streams of the fair queue q, and no message.
func inBothRewinds(t *testing.T, test func(t *testing.T, d *natsdriver.Driver, q drivers.Queue, rewind func())) {
	for _, how := range []string{"restored", "emptied"} {
		t.Run(how, func(t *testing.T) {
			t.Parallel()
			s, backup := natstest.Start(t), t.TempDir()
			stores, err := filepath.Glob(filepath.Join(filepath.Dir(backup), "*", "store"))
			if err != nil || len(stores) != 1 {
				t.Fatalf("the server's directories: %q, %v", stores, err)
			}
			d := open(t, s, natsdriver.Options{})
			t.Cleanup(func() { closeAll(t, d) })
			q := openQueue(t, d, drivers.QueueOptions{Fair: true, Lease: time.Hour})
			whileStopped := func(change func() error) {
				s.Stop()
				if err := change(); err != nil {
					t.Fatal(err)
				}
				s.Restart()
				queuetest.Until(t, func() error { return d.Ping(t.Context()) })
			}
			if how == "restored" {
				whileStopped(func() error { return os.CopyFS(backup, os.DirFS(stores[0])) })
			}
			test(t, d, q, func() {
				whileStopped(func() error { return errors.Join(os.RemoveAll(stores[0]), os.CopyFS(stores[0], os.DirFS(backup))) })
			})
		})
	}
}

// sendNew sends messages of every priority and to a subqueue, each until it is confirmed, and returns their deliveries.
func sendNew(t *testing.T, q drivers.Queue, name string) []*drivers.Delivery {
	t.Helper()
	ms := []drivers.Message{{}, {NotBefore: time.Now().Add(time.Second)}, {}, {Headers: drivers.Header{"Guesthand-Priority": {"high"}}},
		{Subqueue: "a"}}
	for i, m := range ms {
		m.ID, m.Job = fmt.Sprint(name, i), "job"
		queuetest.Until(t, func() error { return queuetest.SendResults(t, q, m)[0] })
	}
	ds := receive(t, q, len(ms)-1)
	queuetest.Until(t, func() error {
		got, err := q.(drivers.Subqueues).ReceiveFrom(t.Context(), map[string]int{"a": 1})
		if ds = append(ds, got["a"]...); len(ds) < len(ms) {
			return errors.Join(errors.New("the subqueue has no message"), err)
		}
		return nil
	})
	return ds
}

func TestNewMessagesAreNotTakenForAcknowledged(t *testing.T) {
	t.Parallel()
	inBothRewinds(t, func(t *testing.T, _ *natsdriver.Driver, q drivers.Queue, rewind func()) {
		queuetest.SettleAll(t, q, drivers.Ack, sendNew(t, q, "old")...)
		rewind()
		queuetest.SettleAll(t, q, drivers.Ack, sendNew(t, q, "new")...)
		queuetest.HasDepth(t, q, 0)
	})
}

func TestLateSettlementsSpareNewMessages(t *testing.T) {
	t.Parallel()
	inBothRewinds(t, func(t *testing.T, _ *natsdriver.Driver, q drivers.Queue, rewind func()) {
		old := sendNew(t, q, "old")
		rewind()
		fresh := sendNew(t, q, "new")
		for _, d := range old {
			if err := queuetest.SettleResults(t, q, ack(d))[0]; !errors.Is(err, drivers.ErrLeaseLost) {
				t.Errorf("ack of %s: %v, want ErrLeaseLost", d.ID, err)
			}
		}
		queuetest.SettleAll(t, q, drivers.Dead, fresh...) // that needs the stored messages
	})
}

func TestBucketWorksAfterARewind(t *testing.T) {
	t.Parallel()
	inBothRewinds(t, func(t *testing.T, d *natsdriver.Driver, _ drivers.Queue, rewind func()) {
		b, err := d.OpenBucket(t.Context(), drivers.BucketOptions{Name: "b", MaxKeys: 1})
		if err != nil {
			t.Fatal(err)
		}
		queuetest.PutKeys(t, b, "old")
		rewind()
		key := []byte("new")
		if err := errors.Join(b.Create(t.Context(), key, key, 0), b.(drivers.Replacer).Replace(t.Context(), key, key, nil, 0)); err != nil {
			t.Error(err)
		}
	})
}

func TestClearDeletesOnlyOurOwnStream(t *testing.T) {
	t.Parallel()
	s := natstest.Start(t)
	js := foreign(t, s, jetstream.StreamConfig{Name: "KV_guesthand-kv_theirs", Subjects: []string{"$KV.guesthand-kv_theirs.>"}})
	d := openURL(t, natsdriver.Options{URL: s.URL})
	for name, want := range map[string]error{"ours": jetstream.ErrStreamNotFound, "theirs": nil} {
		b, err := d.OpenBucket(t.Context(), drivers.BucketOptions{Name: name})
		if err == nil {
			err = b.(drivers.Clearer).Clear(t.Context())
		}
		if _, found := js.Stream(t.Context(), "KV_guesthand-kv_"+name); err != nil || !errors.Is(found, want) {
			t.Errorf("Clear() of %s = %v; the stream then gives %v, want %v", name, err, found, want)
		}
	}
}
