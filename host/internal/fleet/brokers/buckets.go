package brokers

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/sandbox/journal"
	"github.com/guesthand/guesthand/host/internal/store/cas"
	"github.com/guesthand/guesthand/host/internal/store/health"
)

// Buckets has the key-value buckets of handlers. A handler has one bucket on the broker of [store], or if there is
// none, one on each broker that its messages come from. A bucket is opened when it is first used.
type Buckets struct {
	Brokers *Brokers

	mu sync.Mutex
	m  map[bucketKey]*Bucket
}

// bucketKey identifies a bucket. If its quota changes, it is opened again.
type bucketKey struct {
	broker  string
	options drivers.BucketOptions
}

// Of returns the bucket of a handler for the messages of a queue, or nil if it was granted none.
func (b *Buckets) Of(c *config.Config, queue string, h *config.Handler) drivers.Bucket {
	if h.KV == nil || h.KV.OfHost(h.Job) { // a program can make a Config without its checks
		return nil
	}
	key := bucketKey{c.BucketBroker(queue), drivers.BucketOptions{
		Name: h.KV.BucketName(h.Job), MaxKeys: h.KV.MaxKeys, MaxBytes: h.KV.MaxBytes}}
	b.mu.Lock()
	defer b.mu.Unlock()
	k := b.m[key]
	if k == nil {
		k = b.Brokers.Bucket(key.broker, key.options)
		if b.m == nil {
			b.m = map[bucketKey]*Bucket{}
		}
		// Forget the same bucket with the quota of an earlier configuration.
		for old := range b.m {
			if old.broker == key.broker && old.options.Name == key.options.Name {
				delete(b.m, old)
			}
		}
		b.m[key] = k
	}
	return k
}

// Bucket opens itself when it is first used. If the broker cannot be reached, the next call tries again.
type Bucket struct {
	brokers *Brokers // nil for BucketOf
	kv      drivers.KeyValue
	key     bucketKey
	opening chan struct{} // holds one while a call opens the bucket
	opened  atomic.Pointer[drivers.Bucket]
}

// BucketOf returns a bucket at an open broker.
func BucketOf(kv drivers.KeyValue, o drivers.BucketOptions) *Bucket {
	return &Bucket{kv: kv, key: bucketKey{options: o}, opening: make(chan struct{}, 1)}
}

func (k *Bucket) get(ctx context.Context) (drivers.Bucket, error) {
	if b := k.opened.Load(); b != nil {
		return *b, nil
	}
	select {
	case k.opening <- struct{}{}:
		defer func() { <-k.opening }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if b := k.opened.Load(); b != nil {
		return *b, nil
	}
	if k.kv == nil {
		kv, err := k.brokers.KeyValue(ctx, k.key.broker)
		if err != nil {
			return nil, err
		}
		k.kv = kv
	}
	b, err := k.kv.OpenBucket(ctx, k.key.options)
	if err != nil {
		return nil, fmt.Errorf("broker %s: %w", k.key.broker, err)
	}
	k.opened.Store(&b)
	return b, nil
}

// Get implements drivers.Bucket.
func (k *Bucket) Get(ctx context.Context, key []byte) (_ []byte, err error) {
	defer k.watch(false).done(&err)
	b, err := k.get(ctx)
	if err != nil {
		return nil, err
	}
	return b.Get(ctx, key)
}

// Peek implements cas.Peeker.
func (k *Bucket) Peek(ctx context.Context, key []byte) ([]byte, error) {
	b, err := k.get(ctx)
	if err != nil {
		return nil, err
	}
	if p, ok := b.(cas.Peeker); ok {
		return p.Peek(ctx, key)
	}
	return b.Get(ctx, key)
}

// Put implements drivers.Bucket.
func (k *Bucket) Put(ctx context.Context, key, value []byte, ttl time.Duration) (err error) {
	defer k.watch(true).done(&err)
	b, err := k.get(ctx)
	if err != nil {
		return err
	}
	return b.Put(ctx, key, value, ttl)
}

// Create implements drivers.Bucket.
func (k *Bucket) Create(ctx context.Context, key, value []byte, ttl time.Duration) (err error) {
	defer k.watch(true).done(&err)
	b, err := k.get(ctx)
	if err != nil {
		return err
	}
	return b.Create(ctx, key, value, ttl)
}

// Replace implements drivers.Replacer.
func (k *Bucket) Replace(ctx context.Context, key, old, value []byte, ttl time.Duration) error {
	b, err := k.get(ctx)
	if err != nil {
		return err
	}
	r, ok := b.(drivers.Replacer)
	if !ok {
		return drivers.ErrUnsupported
	}
	return r.Replace(ctx, key, old, value, ttl)
}

// Delete implements drivers.Bucket.
func (k *Bucket) Delete(ctx context.Context, key []byte) error {
	b, err := k.get(ctx)
	if err != nil {
		return err
	}
	return b.Delete(ctx, key)
}

// WriteMany implements drivers.BulkWriter. All errors are ErrUnsupported if the broker's bucket does not.
func (k *Bucket) WriteMany(ctx context.Context, writes []drivers.BucketWrite) []error {
	b, err := k.get(ctx)
	if bulk, ok := b.(drivers.BulkWriter); ok {
		return bulk.WriteMany(ctx, writes)
	}
	return slices.Repeat([]error{cmp.Or(err, drivers.ErrUnsupported)}, len(writes))
}

// ReadMany implements drivers.BulkReader.
func (k *Bucket) ReadMany(ctx context.Context, keys [][]byte) ([][]byte, error) {
	b, err := k.get(ctx)
	if bulk, ok := b.(drivers.BulkReader); ok {
		return bulk.ReadMany(ctx, keys)
	}
	return nil, cmp.Or(err, drivers.ErrUnsupported)
}

// Shed implements drivers.Shedder.
func (k *Bucket) Shed(ctx context.Context, bytes int64) (int, error) {
	b, err := k.get(ctx)
	if shedder, ok := b.(drivers.Shedder); ok {
		return shedder.Shed(ctx, bytes)
	}
	return 0, cmp.Or(err, drivers.ErrUnsupported)
}

// Clear implements drivers.Clearer.
func (k *Bucket) Clear(ctx context.Context) error {
	b, err := k.get(ctx)
	if clearer, ok := b.(drivers.Clearer); ok {
		return clearer.Clear(ctx)
	}
	return cmp.Or(err, fmt.Errorf("broker %s cannot delete all values of a bucket: %w", k.key.broker, drivers.ErrUnsupported))
}

// ListKeys implements drivers.KeyLister.
func (k *Bucket) ListKeys(ctx context.Context, prefix []byte, after string, limit int) (keys [][]byte, next string, err error) {
	b, err := k.get(ctx)
	if lister, ok := b.(drivers.KeyLister); ok {
		return lister.ListKeys(ctx, prefix, after, limit)
	}
	return nil, "", cmp.Or(err, fmt.Errorf("broker %s cannot list the keys of a bucket: %w", k.key.broker, drivers.ErrUnsupported))
}

// TimeLeft implements drivers.Expirer.
func (k *Bucket) TimeLeft(ctx context.Context, key []byte) (time.Duration, error) {
	b, err := k.get(ctx)
	if expirer, ok := b.(drivers.Expirer); ok {
		return expirer.TimeLeft(ctx, key)
	}
	return 0, cmp.Or(err, fmt.Errorf("broker %s does not tell when a value expires: %w", k.key.broker, drivers.ErrUnsupported))
}

// Size implements drivers.Sizer.
func (k *Bucket) Size(ctx context.Context) (drivers.BucketSize, error) {
	b, err := k.get(ctx)
	if sizer, ok := b.(drivers.Sizer); ok {
		return sizer.Size(ctx)
	}
	return drivers.BucketSize{}, cmp.Or(err, fmt.Errorf("broker %s does not know the size of a bucket: %w", k.key.broker, drivers.ErrUnsupported))
}

// bucketCall is a call to a bucket. Its meter is nil unless the bucket has the journals: a handler gets the errors of its own
// bucket, and decides what they mean.
type bucketCall struct {
	meter  *health.Meter
	writes bool
	began  time.Time
}

// watch begins a call. Reads have a meter of their own, because they go on working in a full broker.
func (k *Bucket) watch(writes bool) bucketCall {
	if k.key.options.Name != journal.BucketName || k.brokers == nil || k.brokers.brokers[k.key.broker] == nil {
		return bucketCall{}
	}
	at := k.brokers.brokers[k.key.broker]
	m := &at.JournalReads
	if writes {
		m = &at.JournalWrites
	}
	return bucketCall{m, writes, m.Begin()}
}

func (c bucketCall) done(err *error) {
	switch {
	case c.meter == nil:
	case errors.Is(*err, drivers.ErrNotFound) && !c.writes:
		c.meter.Done(c.began, nil)
	case errors.Is(*err, drivers.ErrExists), drivers.Refused(*err):
		c.meter.End()
	default:
		c.meter.Done(c.began, *err)
	}
}
