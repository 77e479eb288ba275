package embeddeddriver_test

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/drivers/embeddeddriver"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
)

func openBroker(t testing.TB, dir string) *embeddeddriver.Driver {
	t.Helper()
	d, err := embeddeddriver.Open(t.Context(), embeddeddriver.Options{Dir: dir})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { closeAll(t, d) })
	return d
}

func TestBuckets(t *testing.T) {
	t.Parallel()
	d := openBroker(t, t.TempDir())
	drivertest.RunBuckets(t, func(*testing.T) drivers.KeyValue { return d })
}

func TestBucketRacesOnCluster(t *testing.T) {
	if !queuetest.Large() {
		t.Skip("make test-large runs it; the same code races on a cluster in the tests of the NATS driver")
	}
	t.Parallel()
	ds, opened := together(t, trio(t)...), 0
	drivertest.RunBucketRaces(t, func(*testing.T) drivers.KeyValue {
		opened++
		return ds[opened%len(ds)]
	})
}

func TestReplies(t *testing.T) {
	t.Parallel()
	d := openBroker(t, t.TempDir())
	drivertest.RunReplies(t, func(*testing.T) drivers.Driver { return d })
}

// Values outlive the process.
func TestBucketsOutliveTheBroker(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	d := openBroker(t, dir)
	put := func(d *embeddeddriver.Driver, key string) {
		t.Helper()
		b, err := d.OpenBucket(t.Context(), drivers.BucketOptions{Name: "b", MaxKeys: 10, MaxBytes: 1 << 20})
		if err != nil {
			t.Fatal(err)
		}
		if err := b.Create(t.Context(), []byte(key), []byte("of "+key), time.Hour); err != nil {
			t.Fatal(err)
		}
		for _, key := range []string{"first", key} {
			if v, err := b.Get(t.Context(), []byte(key)); err != nil || string(v) != "of "+key {
				t.Errorf("%s: %q, %v", key, v, err)
			}
		}
	}
	put(d, "first")
	closeAll(t, d)
	put(openBroker(t, dir), "second")
}

// A producer that connects over the network gets its answer over the network.
func TestReplyToProducer(t *testing.T) {
	t.Parallel()
	d, err := embeddeddriver.Open(t.Context(), embeddeddriver.Options{Dir: t.TempDir(), Listen: "127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { closeAll(t, d) })
	q, err := d.OpenQueue(t.Context(), drivers.QueueOptions{Name: "q", Create: true})
	if err != nil {
		t.Fatal(err)
	}
	nc, err := nats.Connect("nats://"+d.Addr(), nats.Timeout(queuetest.Patience))
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	inbox := nats.NewInbox()
	sub, err := nc.SubscribeSync(inbox)
	if err != nil {
		t.Fatal(err)
	}
	m := nats.NewMsg("guesthand.q.job")
	m.Header.Set(abi.HeaderReplyTo, inbox)
	if _, err := nc.RequestMsg(m, 10*time.Second); err != nil {
		t.Fatal(err)
	}
	ds, err := q.Receive(t.Context(), 1)
	if err != nil {
		t.Fatal(err)
	}
	if err := q.(drivers.Replier).Reply(t.Context(), ds[0],
		drivers.Reply{Outcome: "success", Payload: []byte("done")}); err != nil {
		t.Fatal(err)
	}
	answer, err := sub.NextMsg(10 * time.Second)
	if err != nil || string(answer.Data) != "done" || answer.Header.Get(abi.HeaderOutcome) != "success" {
		t.Errorf("got %+v, %v", answer, err)
	}
}

// BenchmarkBucketGet compares Get with the client's own key-value API, in turns and over the same kind of
// connection. Only the ratio of the fastest rounds counts, because other programs use the machine, too.
func BenchmarkBucketGet(b *testing.B) {
	d := openBroker(b, b.TempDir())
	bucket, err := d.OpenBucket(b.Context(), drivers.BucketOptions{Name: "b", MaxKeys: 10000, MaxBytes: 16 << 20})
	if err != nil {
		b.Fatal(err)
	}
	if err := bucket.Put(b.Context(), []byte("key"), make([]byte, 100), 0); err != nil {
		b.Fatal(err)
	}
	nc, err := d.Connect()
	if err != nil {
		b.Fatal(err)
	}
	defer nc.Close()
	js, err := jetstream.New(nc)
	if err != nil {
		b.Fatal(err)
	}
	plain, err := js.KeyValue(b.Context(), "guesthand-kv_b")
	if err != nil {
		b.Fatal(err)
	}
	const each = 500
	best := [2]time.Duration{time.Hour, time.Hour}
	for b.Loop() {
		for i, get := range []func() error{
			func() error { _, err := bucket.Get(b.Context(), []byte("key")); return err },
			func() error { _, err := plain.Get(b.Context(), "key"); return err },
		} {
			start := time.Now()
			for range each {
				if err := get(); err != nil {
					b.Fatal(err)
				}
			}
			best[i] = min(best[i], time.Since(start))
		}
	}
	b.ReportMetric(float64(best[0])/float64(best[1]), "ratio")
	b.ReportMetric(float64(best[0].Nanoseconds())/each, "ns/get")
	b.ReportMetric(float64(best[1].Nanoseconds())/each, "ns/plain")
}

func BenchmarkListKeys(b *testing.B) {
	d, err := embeddeddriver.Open(b.Context(), embeddeddriver.Options{Dir: b.TempDir()})
	if err != nil {
		b.Fatal(err)
	}
	defer queuetest.Close(b, d)
	queuetest.BenchListKeys(b, d, embeddeddriver.Caps(), nil)
}
