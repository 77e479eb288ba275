package natsdriver_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/natsdriver"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
)

func TestBuckets(t *testing.T) {
	t.Parallel()
	s := natstest.Start(t)
	drivertest.RunBuckets(t, func(t *testing.T) drivers.KeyValue {
		d := open(t, s, natsdriver.Options{})
		t.Cleanup(func() { closeAll(t, d) })
		return d
	})
}

// sizeOf returns the number of messages in the bucket's stream.
func sizeOf(t *testing.T, s *natstest.Server, bucket string) uint64 {
	t.Helper()
	nc, js := client(t, s)
	defer nc.Close()
	stream, err := js.Stream(t.Context(), "KV_"+bucket)
	if err != nil {
		t.Fatal(err)
	}
	return stream.CachedInfo().State.Msgs
}

// NATS' own tools can read a bucket, and a deleted key leaves no message.
func TestBucketOnTheServer(t *testing.T) {
	t.Parallel()
	s := natstest.Start(t)
	d := open(t, s, natsdriver.Options{})
	t.Cleanup(func() { closeAll(t, d) })
	b, err := d.OpenBucket(t.Context(), drivers.BucketOptions{Name: "re.size"})
	if err != nil {
		t.Fatal(err)
	}
	for _, key := range []string{"order-17", "a b"} {
		if err := b.Create(t.Context(), []byte(key), []byte("v"), 0); err != nil {
			t.Fatal(err)
		}
	}
	_, js := client(t, s)
	kv, err := js.KeyValue(t.Context(), "guesthand-kv_reDOTsize")
	if err != nil {
		t.Fatal(err)
	}
	for _, key := range []string{"order-17", "a=20b"} {
		if e, err := kv.Get(t.Context(), key); err != nil || string(e.Value()) != "v" {
			t.Errorf("the client's Get(%q) = %v, %v, want the value v", key, e, err)
		}
	}
	if err := b.Delete(t.Context(), []byte("a b")); err != nil {
		t.Fatal(err)
	}
	if n := sizeOf(t, s, "guesthand-kv_reDOTsize"); n != 1 {
		t.Errorf("%d messages, want 1", n)
	}
	// A tool's deletion leaves a mark. The mark is not a value, and the key can be created again.
	if err := kv.Delete(t.Context(), "order-17"); err != nil {
		t.Fatal(err)
	}
	if _, err := b.Get(t.Context(), []byte("order-17")); !errors.Is(err, drivers.ErrNotFound) {
		t.Errorf("get of a mark: %v", err)
	}
	// The stream still has the value before the mark. Tools can also write subjects that belong to no key.
	for _, key := range []string{"a.b", "a=2e", "a=", "seen"} {
		if _, err := kv.Put(t.Context(), key, nil); err != nil {
			t.Fatal(err)
		}
	}
	if keys := queuetest.ListKeys(t, b.(drivers.KeyLister), "", "", 0, nil); !slices.Equal(keys, []string{"seen"}) {
		t.Errorf("ListKeys() = %q, want only seen", keys)
	}
	if stream, err := js.Stream(t.Context(), "KV_guesthand-kv_reDOTsize"); err != nil || stream.CachedInfo().State.Consumers > 0 {
		t.Errorf("the listing has left a consumer, or %v", err)
	}
	if err := b.Delete(t.Context(), []byte("order-17")); !errors.Is(err, drivers.ErrNotFound) {
		t.Errorf("delete of a mark: %v", err)
	}
	if err := b.Create(t.Context(), []byte("order-17"), []byte("w"), 0); err != nil {
		t.Errorf("create over a mark: %v", err)
	}
}

// A deleted stream is made again. Each bucket has its own name: a server that deletes the same stream twice within
// milliseconds may find the old files again.
func TestBucketDeleted(t *testing.T) {
	t.Parallel()
	s := natstest.Start(t)
	d := open(t, s, natsdriver.Options{})
	t.Cleanup(func() { closeAll(t, d) })
	_, js := client(t, s)
	key := []byte("k")
	for name, tt := range map[string]struct {
		op   func(drivers.Bucket) error
		want error
	}{
		"get": {func(b drivers.Bucket) error { _, err := b.Get(t.Context(), key); return err }, drivers.ErrNotFound},
		"list": {func(b drivers.Bucket) error {
			_, _, err := b.(drivers.KeyLister).ListKeys(t.Context(), nil, "", 0)
			return err
		}, nil},
		"put":    {func(b drivers.Bucket) error { return b.Put(t.Context(), key, nil, 0) }, nil},
		"create": {func(b drivers.Bucket) error { return b.Create(t.Context(), key, nil, 0) }, nil},
		"delete": {func(b drivers.Bucket) error { return b.Delete(t.Context(), key) }, drivers.ErrNotFound},
	} {
		b, err := d.OpenBucket(t.Context(), drivers.BucketOptions{Name: name, MaxKeys: 3})
		if err == nil {
			err = b.Put(t.Context(), key, nil, 0)
		}
		if err == nil {
			err = js.DeleteStream(t.Context(), "KV_guesthand-kv_"+name)
		}
		if err != nil {
			t.Fatal(err)
		}
		if err := tt.op(b); !errors.Is(err, tt.want) {
			t.Errorf("%s: %v, want %v", name, err, tt.want)
		}
		sizeOf(t, s, "guesthand-kv_"+name)
	}
}

// A stream that others made is not changed. This one has neither direct reads nor a time to live, as on a server
// before 2.11, so expired values are removed when their room is needed.
func TestBucketOfOthers(t *testing.T) {
	t.Parallel()
	s := natstest.Start(t)
	_, js := client(t, s)
	config := jetstream.StreamConfig{Name: "KV_guesthand-kv_b", Subjects: []string{"$KV.guesthand-kv_b.>"},
		MaxMsgsPerSubject: 1, MaxMsgs: 3, Discard: jetstream.DiscardNew}
	if _, err := js.CreateStream(t.Context(), config); err != nil {
		t.Fatal(err)
	}
	d := open(t, s, natsdriver.Options{})
	t.Cleanup(func() { closeAll(t, d) })
	b, err := d.OpenBucket(t.Context(), drivers.BucketOptions{Name: "b", MaxKeys: 100})
	if err != nil {
		t.Fatal(err)
	}
	const ttl = 100 * time.Millisecond
	for _, key := range []string{"a", "b", "c"} {
		if err := b.Put(t.Context(), []byte(key), []byte("v"), ttl); err != nil {
			t.Fatal(err)
		}
	}
	for end := time.Now().Add(10 * time.Second); ; time.Sleep(10 * time.Millisecond) {
		if _, err := b.Get(t.Context(), []byte("c")); errors.Is(err, drivers.ErrNotFound) {
			break
		} else if err != nil || time.Now().After(end) {
			t.Fatalf("c does not expire: %v", err)
		}
	}
	if n := sizeOf(t, s, "guesthand-kv_b"); n != 3 {
		t.Fatalf("%d messages, want the server to leave all 3", n)
	}
	for _, key := range []string{"d", "a", "e"} {
		if err := b.Create(t.Context(), []byte(key), []byte("w"), 0); err != nil {
			t.Errorf("create %s where three have expired: %v", key, err)
		}
	}
	if err := b.Create(t.Context(), []byte("f"), nil, 0); !errors.Is(err, drivers.ErrQuota) {
		t.Errorf("a fourth: %v, want the quota of the stream as it was made", err)
	}
	if err := b.Create(t.Context(), []byte("a"), nil, 0); !errors.Is(err, drivers.ErrExists) {
		t.Errorf("create of what is there: %v", err)
	}
	stream, err := js.Stream(t.Context(), config.Name)
	if err != nil || stream.CachedInfo().Config.MaxMsgs != 3 {
		t.Errorf("the stream was altered: %v", err)
	}
}

// BenchmarkBucketGet compares Get with the client's own key-value API.
func BenchmarkBucketGet(b *testing.B) {
	s := natstest.Start(b)
	d := open(b, s, natsdriver.Options{})
	b.Cleanup(func() { closeAll(b, d) })
	bucket, err := d.OpenBucket(b.Context(), drivers.BucketOptions{Name: "b", MaxKeys: 10000, MaxBytes: 16 << 20})
	if err != nil {
		b.Fatal(err)
	}
	if err := bucket.Put(b.Context(), []byte("key"), make([]byte, 100), 0); err != nil {
		b.Fatal(err)
	}
	b.Run("bucket", func(b *testing.B) {
		for b.Loop() {
			if _, err := bucket.Get(b.Context(), []byte("key")); err != nil {
				b.Fatal(err)
			}
		}
	})
	b.Run("plain", func(b *testing.B) {
		_, js := client(b, s)
		kv, err := js.KeyValue(b.Context(), "guesthand-kv_b")
		if err != nil {
			b.Fatal(err)
		}
		for b.Loop() {
			if _, err := kv.Get(b.Context(), "key"); err != nil {
				b.Fatal(err)
			}
		}
	})
}

// A bucket that an older version of guesthand made keeps its values. From now on it takes new values for existing
// keys even when it is full.
func TestBucketOfAnOlderVersion(t *testing.T) {
	t.Parallel()
	s := natstest.Start(t)
	_, js := client(t, s)
	config := jetstream.StreamConfig{Name: "KV_guesthand-kv_b", Subjects: []string{"$KV.guesthand-kv_b.>"},
		MaxMsgsPerSubject: 1,
		MaxMsgs:           2, Discard: jetstream.DiscardNew, AllowRollup: true, AllowDirect: true,
		Metadata: map[string]string{"guesthand": "1"}}
	if _, err := js.CreateStream(t.Context(), config); err != nil {
		t.Fatal(err)
	}
	for _, key := range []string{"a", "b"} {
		if _, err := js.Publish(t.Context(), "$KV.guesthand-kv_b."+key, []byte("old")); err != nil {
			t.Fatal(err)
		}
	}
	d := open(t, s, natsdriver.Options{})
	t.Cleanup(func() { closeAll(t, d) })
	b, err := d.OpenBucket(t.Context(), drivers.BucketOptions{Name: "b", MaxKeys: 2})
	if err != nil {
		t.Fatal(err)
	}
	if err := b.Put(t.Context(), []byte("a"), []byte("a longer one"), 0); err != nil {
		t.Error(err)
	}
	for key, want := range map[string]string{"a": "a longer one", "b": "old"} {
		if got, err := b.Get(t.Context(), []byte(key)); err != nil || string(got) != want {
			t.Errorf("Get(%q) = %q, %v, want %q", key, got, err, want)
		}
	}
	if err := b.Create(t.Context(), []byte("a"), make([]byte, 1000), 0); !errors.Is(err, drivers.ErrExists) {
		t.Errorf("create of what is there: %v", err)
	}
	if err := b.Put(t.Context(), []byte("c"), nil, 0); !errors.Is(err, drivers.ErrQuota) {
		t.Errorf("a third key: %v", err)
	}
	if n := sizeOf(t, s, "guesthand-kv_b"); n != 2 {
		t.Errorf("%d messages, want 2", n)
	}
}

// A listing ends although others never stop writing, and misses no key that moves to the end of the stream.
func TestListKeysOfABusyBucket(t *testing.T) {
	t.Parallel()
	b, err := openURL(t, natsdriver.Options{URL: natstest.Start(t).URL}).OpenBucket(t.Context(), drivers.BucketOptions{Name: "b"})
	if err != nil {
		t.Fatal(err)
	}
	want := strings.Fields("a b c d e f g h")
	queuetest.PutKeys(t, b, want...)
	var stop atomic.Bool
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stop.Store(true)
	for _, key := range want {
		writers.Go(func() {
			for !stop.Load() {
				if err := b.Put(t.Context(), []byte(key), nil, 0); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	for range 50 {
		if got := queuetest.ListKeys(t, b.(drivers.KeyLister), "", "", 0, nil); !slices.Equal(got, want) {
			t.Fatalf("ListKeys() = %q, want %q", got, want)
		}
	}
}

func BenchmarkListKeys(b *testing.B) {
	s := natstest.Start(b)
	d := open(b, s, natsdriver.Options{})
	b.Cleanup(func() { closeAll(b, d) })
	nc, js := client(b, s)
	queuetest.BenchListKeys(b, d, natsdriver.Caps(), func(bucket string, n int) {
		for i := 1; i <= n; i++ {
			var err error
			if subject := fmt.Sprintf("$KV.guesthand-kv_%s.%d", bucket, i); i%1000 == 0 || i == n {
				_, err = js.Publish(b.Context(), subject, nil) // waits, because the server drops what it cannot store in time
			} else {
				err = nc.Publish(subject, nil)
			}
			if err != nil {
				b.Fatal(err)
			}
		}
	})
}
