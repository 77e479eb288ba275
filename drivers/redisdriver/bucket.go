package redisdriver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/headroom"
)

// bucketPrefix is the beginning of the keys of buckets, such as guesthand-kv:{NAME}:values.
const bucketPrefix = "guesthand-kv:"

// maxTTL is the longest ttl that is passed to the server. Longer ones are shortened to it.
const maxTTL = 100 * 365 * 24 * time.Hour

// overReserve is the answer of kv_put.lua if the server is full and the bucket's reserve is used up.
const overReserve = -2

// bucket implements drivers.Bucket with a hash of values, a sorted set of when they expire, and a
// counter of their bytes. Scripts check the quota, so it is exact even if several hosts write.
type bucket struct {
	d     *Driver
	o     drivers.BucketOptions
	keys  []string
	guard headroom.Guard // for LeaveRoom
	used  atomic.Bool    // a value was stored, or all were deleted
	// purgeAt is when the purger must look at the bucket, in Unix ms: 0 after a write, or else when the next value expires.
	purgeAt atomic.Int64
	purged  time.Time // when the purger has last looked; only the purger uses it
}

// OpenBucket implements drivers.KeyValue. It stores nothing.
func (d *Driver) OpenBucket(ctx context.Context, o drivers.BucketOptions) (drivers.Bucket, error) {
	if err := cmp.Or(ctx.Err(), drivers.CheckBucketName(o.Name), d.queues.Usable(ctx)); err != nil {
		return nil, err
	}
	p := bucketPrefix + "{" + o.Name + "}"
	// A bucket without this key has format 1.
	get := redis.NewStringCmd(ctx, "hget", p+":meta", "format")
	d.do(ctx, get)
	found, err := get.Result()
	if err == nil {
		err = checkFormat(p, found)
	}
	if err != nil && !errors.Is(err, redis.Nil) {
		return nil, d.wrap("bucket "+o.Name, err)
	}
	b := &bucket{d: d, o: o.Within(d.server.maxMemory), keys: []string{p + ":values", p + ":ends", p + ":bytes", p + ":full"}}
	if !d.purgeLater(b) {
		return nil, drivers.ErrClosed
	}
	return b, nil
}

// check returns the errors that need no request to the server.
func (b *bucket) check(ctx context.Context, key []byte) error {
	return cmp.Or(b.d.queues.Usable(ctx), drivers.CheckKey(key))
}

// run runs a script for a key.
func (b *bucket) run(ctx context.Context, s *script, key []byte, args ...any) (*redis.Cmd, error) {
	if err := b.check(ctx, key); err != nil {
		return nil, err
	}
	c := &call{script: s, keys: b.keys, args: append([]any{key}, args...)}
	b.d.run(ctx, c)
	return c.cmd, nil
}

// Get implements drivers.Bucket.
func (b *bucket) Get(ctx context.Context, key []byte) ([]byte, error) {
	c, err := b.run(ctx, kvGetScript, key)
	if err != nil {
		return nil, err
	}
	return b.value(c.Text())
}

// value converts the answer to a read.
func (b *bucket) value(s string, err error) ([]byte, error) {
	switch {
	case errors.Is(err, redis.Nil):
		return nil, drivers.ErrNotFound
	case err != nil:
		return nil, b.d.wrap("get from bucket "+b.o.Name, err)
	}
	return []byte(s), nil
}

// Peek is Get for a value that never expires and only tells hosts when to read something else. It costs one command, where Get
// costs three. Unlike Get, it also takes the answer of a server that has become a replica.
func (b *bucket) Peek(ctx context.Context, key []byte) ([]byte, error) {
	if err := b.check(ctx, key); err != nil {
		return nil, err
	}
	get := redis.NewStringCmd(ctx, "hget", b.keys[0], key)
	b.d.do(ctx, get)
	return b.value(get.Result())
}

// TimeLeft implements drivers.Expirer.
func (b *bucket) TimeLeft(ctx context.Context, key []byte) (time.Duration, error) {
	c, err := b.run(ctx, kvGetScript, key, "time left")
	if err != nil {
		return 0, err
	}
	ms, err := c.Int64()
	if errors.Is(err, redis.Nil) {
		return 0, drivers.ErrNotFound
	}
	return time.Duration(ms) * time.Millisecond, b.d.wrap("get from bucket "+b.o.Name, err)
}

// Put implements drivers.Bucket.
func (b *bucket) Put(ctx context.Context, key, value []byte, ttl time.Duration) error {
	return b.write(ctx, key, value, ttl)
}

// Create implements drivers.Bucket.
func (b *bucket) Create(ctx context.Context, key, value []byte, ttl time.Duration) error {
	return b.write(ctx, key, value, ttl, "create")
}

// Replace implements drivers.Replacer.
func (b *bucket) Replace(ctx context.Context, key, old, value []byte, ttl time.Duration) error {
	err := b.write(ctx, key, value, ttl, "replace", old)
	if errors.Is(err, drivers.ErrExists) {
		return drivers.ErrNotFound
	}
	return err
}

// write stores a value if the server has room for it.
func (b *bucket) write(ctx context.Context, key, value []byte, ttl time.Duration, condition ...any) error {
	if err := b.d.server.fits("value", len(value)); err != nil {
		return err
	}
	store := func() error { return b.store(ctx, key, value, ttl, condition) }
	if !b.o.LeaveRoom {
		return store()
	}
	return b.guard.Write(len(value), func() (int64, int64, error) { return b.d.space(ctx) }, store)
}

// store stores a value on a condition, which is that of the script.
func (b *bucket) store(ctx context.Context, key, value []byte, ttl time.Duration, condition []any) error {
	if err := b.check(ctx, key); err != nil {
		return b.d.wrap("put into bucket "+b.o.Name, err)
	}
	c := b.putCall(key, value, ttl, false, condition...)
	b.d.run(ctx, c)
	full := c.cmd.Err()
	switch {
	case !isFull(full):
		return b.putResult(c, nil)
	case b.o.LeaveRoom:
		return b.d.wrap("put into bucket "+b.o.Name, fmt.Errorf("%w: %w", drivers.ErrQuota, full))
	}
	c = b.putCall(key, value, ttl, true, condition...)
	b.d.run(ctx, c)
	return b.putResult(c, full)
}

// putCall returns the call that stores a value. With spare, it may use the reserve of a full server.
func (b *bucket) putCall(key, value []byte, ttl time.Duration, spare bool, condition ...any) *call {
	if value == nil {
		value = []byte{}
	}
	s, reserve := kvPutScript, int64(0)
	if spare {
		s, reserve = kvSpareScript, b.d.server.reserve()
	}
	return &call{script: s, keys: b.keys,
		args: append([]any{key, value, ceilMilli(min(ttl, maxTTL)), b.o.MaxKeys, b.o.MaxBytes, reserve}, condition...)}
}

// putResult reads the answer to a putCall. full is the refusal of the server that led to the use of the reserve, or nil.
func (b *bucket) putResult(c *call, full error) error {
	n, err := c.cmd.Int64()
	if n == overReserve {
		err = b.d.server.reserveUsedUp(full)
	}
	switch {
	case err != nil:
		return b.d.wrap("put into bucket "+b.o.Name, err)
	case n == 0:
		return drivers.ErrExists
	case n < 0:
		return drivers.ErrQuota
	}
	b.used.Store(true)
	b.purgeAt.Store(0)
	b.d.purger.buckets.Store(b.o.Name, b)
	return nil
}

// Delete implements drivers.Bucket.
func (b *bucket) Delete(ctx context.Context, key []byte) error {
	c, err := b.run(ctx, kvDeleteScript, key)
	if err != nil {
		return err
	}
	n, err := c.Int64()
	switch {
	case err != nil:
		return b.d.wrap("delete from bucket "+b.o.Name, err)
	case n == 0:
		return drivers.ErrNotFound
	}
	return nil
}

var _ drivers.Clearer = (*bucket)(nil)

// Clear implements drivers.Clearer.
func (b *bucket) Clear(ctx context.Context) error {
	b.used.Store(true)
	c := &call{script: kvClearScript, keys: b.keys}
	b.d.run(ctx, c)
	b.purgeAt.Store(0)
	return b.d.wrap("clear bucket "+b.o.Name, c.cmd.Err())
}

var _ drivers.Sizer = (*bucket)(nil)

var kvSizeScript = load(drains, "kv_size")

// Size implements drivers.Sizer.
func (b *bucket) Size(ctx context.Context) (drivers.BucketSize, error) {
	c := &call{script: kvSizeScript, keys: b.keys}
	b.d.run(ctx, c)
	counts, err := c.cmd.Int64Slice()
	if err == nil && len(counts) != 2 {
		err = errAnswer
	}
	if err != nil {
		return drivers.BucketSize{}, b.d.wrap("size of bucket "+b.o.Name, err)
	}
	return drivers.BucketSize{Keys: int(counts[0]), Bytes: counts[1], MaxKeys: b.o.MaxKeys, MaxBytes: b.o.MaxBytes}, nil
}
