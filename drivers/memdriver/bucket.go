package memdriver

import (
	"bytes"
	"container/heap"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/listing"
)

var _ drivers.KeyValue = (*Driver)(nil)

// OpenBucket implements drivers.KeyValue. Joined drivers share the buckets. The latest opening sets the quota.
func (d *Driver) OpenBucket(ctx context.Context, o drivers.BucketOptions) (drivers.Bucket, error) {
	if err := d.Ping(ctx); err != nil {
		return nil, err
	}
	if err := drivers.CheckBucketName(o.Name); err != nil {
		return nil, fmt.Errorf("memory driver: %w", err)
	}
	return &bucketHandle{d: d, b: d.b.bucket(o), o: o, maxValue: d.b.o.MaxPayload}, nil
}

// bucket returns the bucket of that name with a new quota. It creates the bucket if it is missing.
func (b *broker) bucket(o drivers.BucketOptions) *bucket {
	b.mu.Lock()
	defer b.mu.Unlock()
	k := b.buckets[o.Name]
	if k != nil && o.Existing && o.MaxKeys == 0 && o.MaxBytes == 0 { // a caller that only opens an existing bucket must not lift its quota
		return k
	}
	if k == nil {
		k = &bucket{values: map[string]entry{}}
		b.buckets[o.Name] = k
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.maxKeys, k.maxBytes = o.MaxKeys, o.MaxBytes
	if k.maxBytes <= 0 {
		k.maxBytes = int64(b.o.MaxBytes)
	}
	return k
}

// bucket is a set of values. Expired values are removed when they are read, or when the bucket is full.
type bucket struct {
	mu       sync.Mutex
	values   map[string]entry
	expiring expiries
	bytes    int64
	maxKeys  int
	maxBytes int64
}

type entry struct {
	value   []byte
	expires *expiry // nil: never
}

func (e entry) expired(now time.Time) bool { return e.expires != nil && !now.Before(e.expires.at) }

// expiries is a heap of the values with a ttl. Through it, a full bucket finds expired values without reading the others.
type expiries []*expiry

type expiry struct {
	at    time.Time
	key   string
	place int // in the heap
}

func (h expiries) Len() int           { return len(h) }
func (h expiries) Less(i, j int) bool { return h[i].at.Before(h[j].at) }

func (h expiries) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].place, h[j].place = i, j
}

func (h *expiries) Push(x any) {
	x.(*expiry).place = len(*h)
	*h = append(*h, x.(*expiry))
}

func (h *expiries) Pop() any {
	n := len(*h) - 1
	last := (*h)[n]
	*h = slices.Delete(*h, n, n+1)
	return last
}

func size(key string, e entry) int64 { return int64(len(key) + len(e.value)) }

// find returns the value of a key, and removes it if it has expired. The caller holds b.mu.
func (b *bucket) find(key string, now time.Time) (entry, bool) {
	e, ok := b.values[key]
	if ok && e.expired(now) {
		b.remove(key, e)
		return entry{}, false
	}
	return e, ok
}

func (b *bucket) remove(key string, e entry) {
	b.bytes -= size(key, e)
	delete(b.values, key)
	if e.expires != nil {
		heap.Remove(&b.expiring, e.expires.place)
	}
}

// store stores a value if it fits into the quota. The caller holds b.mu.
func (b *bucket) store(key string, e entry, now time.Time) error {
	for !b.fits(key, e) {
		if len(b.expiring) == 0 || now.Before(b.expiring[0].at) {
			return drivers.ErrQuota
		}
		oldest := b.expiring[0].key
		b.remove(oldest, b.values[oldest])
	}
	if old, ok := b.values[key]; ok {
		b.remove(key, old)
	}
	b.values[key] = e
	b.bytes += size(key, e)
	if e.expires != nil {
		e.expires.key = key
		heap.Push(&b.expiring, e.expires)
	}
	return nil
}

func (b *bucket) fits(key string, e entry) bool {
	keys, total := len(b.values)+1, b.bytes+size(key, e)
	if old, ok := b.values[key]; ok {
		keys, total = keys-1, total-size(key, old)
	}
	return (b.maxKeys <= 0 || keys <= b.maxKeys) && total <= b.maxBytes
}

// bucketHandle implements drivers.Bucket for one driver.
type bucketHandle struct {
	d        *Driver
	b        *bucket
	o        drivers.BucketOptions
	maxValue int
}

// check returns an error if the driver is closed, ctx has ended, or the key is invalid.
func (h *bucketHandle) check(ctx context.Context, key []byte) error {
	if err := h.d.Ping(ctx); err != nil {
		return err
	}
	return drivers.CheckKey(key)
}

func (h *bucketHandle) entry(value []byte, ttl time.Duration, now time.Time) (entry, error) {
	if len(value) > h.maxValue {
		return entry{}, fmt.Errorf("value of %d bytes, the driver takes %d: %w", len(value), h.maxValue, drivers.ErrTooLarge)
	}
	e := entry{value: bytes.Clone(value)}
	if ttl > 0 {
		e.expires = &expiry{at: now.Add(ttl)}
	}
	return e, nil
}

// Get implements drivers.Bucket.
func (h *bucketHandle) Get(ctx context.Context, key []byte) ([]byte, error) {
	if err := h.check(ctx, key); err != nil {
		return nil, err
	}
	h.b.mu.Lock()
	defer h.b.mu.Unlock()
	e, ok := h.b.find(string(key), time.Now())
	if !ok {
		return nil, drivers.ErrNotFound
	}
	return bytes.Clone(e.value), nil
}

// TimeLeft implements drivers.Expirer.
func (h *bucketHandle) TimeLeft(ctx context.Context, key []byte) (time.Duration, error) {
	if err := h.check(ctx, key); err != nil {
		return 0, err
	}
	h.b.mu.Lock()
	defer h.b.mu.Unlock()
	now := time.Now()
	switch e, ok := h.b.find(string(key), now); {
	case !ok:
		return 0, drivers.ErrNotFound
	case e.expires == nil:
		return 0, nil
	default:
		return max(time.Millisecond, e.expires.at.Sub(now)), nil
	}
}

// Put implements drivers.Bucket.
func (h *bucketHandle) Put(ctx context.Context, key, value []byte, ttl time.Duration) error {
	return h.write(ctx, key, value, ttl, false)
}

// Create implements drivers.Bucket.
func (h *bucketHandle) Create(ctx context.Context, key, value []byte, ttl time.Duration) error {
	return h.write(ctx, key, value, ttl, true)
}

func (h *bucketHandle) write(ctx context.Context, key, value []byte, ttl time.Duration, create bool) error {
	if err := h.check(ctx, key); err != nil {
		return err
	}
	now := time.Now()
	e, err := h.entry(value, ttl, now)
	if err != nil {
		return err
	}
	h.b.mu.Lock()
	defer h.b.mu.Unlock()
	if _, there := h.b.find(string(key), now); there && create {
		return drivers.ErrExists
	}
	return h.b.store(string(key), e, now)
}

// Replace implements drivers.Replacer.
func (h *bucketHandle) Replace(ctx context.Context, key, old, value []byte, ttl time.Duration) error {
	if err := h.check(ctx, key); err != nil {
		return err
	}
	now := time.Now()
	e, err := h.entry(value, ttl, now)
	if err != nil {
		return err
	}
	h.b.mu.Lock()
	defer h.b.mu.Unlock()
	if found, there := h.b.find(string(key), now); !there || !bytes.Equal(found.value, old) {
		return drivers.ErrNotFound
	}
	return h.b.store(string(key), e, now)
}

// Delete implements drivers.Bucket.
func (h *bucketHandle) Delete(ctx context.Context, key []byte) error {
	if err := h.check(ctx, key); err != nil {
		return err
	}
	h.b.mu.Lock()
	defer h.b.mu.Unlock()
	e, ok := h.b.find(string(key), time.Now())
	if !ok {
		return drivers.ErrNotFound
	}
	h.b.remove(string(key), e)
	return nil
}

var _ drivers.Clearer = (*bucketHandle)(nil)

// Clear implements drivers.Clearer.
func (h *bucketHandle) Clear(ctx context.Context) error {
	if err := h.d.Ping(ctx); err != nil {
		return err
	}
	h.b.mu.Lock()
	defer h.b.mu.Unlock()
	h.b.values = map[string]entry{}
	h.b.expiring = nil
	h.b.bytes = 0
	return nil
}

var _ drivers.KeyLister = (*bucketHandle)(nil)

// ListKeys implements drivers.KeyLister. A map has no order, so each page reads all keys. The position is the last listed key.
func (h *bucketHandle) ListKeys(ctx context.Context, prefix []byte, after string, limit int) (keys [][]byte, next string, err error) {
	if err := h.d.Ping(ctx); err != nil {
		return nil, "", err
	}
	page, err := listing.BeginKeys[[]byte]("memory", h.o.Name, prefix, after, limit)
	if err != nil {
		return nil, "", err
	}
	start, last, now := string(prefix), string(page.At), time.Now()
	h.b.mu.Lock()
	defer h.b.mu.Unlock()
	if h.o.Existing && after == "" && len(h.b.values) == 0 {
		return nil, "", drivers.ErrNotFound
	}
	for key, e := range h.b.values {
		if strings.HasPrefix(key, start) && key > last && !e.expired(now) {
			keys = append(keys, []byte(key))
		}
	}
	slices.SortFunc(keys, bytes.Compare)
	if len(keys) > page.Limit {
		return keys[:page.Limit], page.Cursor(keys[page.Limit-1]), nil
	}
	return keys, "", nil
}

var _ drivers.Sizer = (*bucketHandle)(nil)

// Size implements drivers.Sizer.
func (h *bucketHandle) Size(ctx context.Context) (drivers.BucketSize, error) {
	if err := h.d.Ping(ctx); err != nil {
		return drivers.BucketSize{}, err
	}
	h.b.mu.Lock()
	defer h.b.mu.Unlock()
	return drivers.BucketSize{Keys: len(h.b.values), Bytes: h.b.bytes, MaxKeys: h.b.maxKeys, MaxBytes: h.b.maxBytes}, nil
}
