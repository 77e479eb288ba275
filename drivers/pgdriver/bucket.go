package pgdriver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/guesthand/guesthand/drivers"
)

// maxTTL is the longest time to live that the server can store. It replaces longer ones.
const maxTTL = 100 * 365 * 24 * time.Hour

// bucket implements drivers.Bucket. Functions in the database enforce the quota, so it is exact even if several
// hosts write at the same time.
type bucket struct {
	d *Driver
	o drivers.BucketOptions
}

// OpenBucket implements drivers.KeyValue. It creates the schema if that is missing. The first write creates the
// bucket.
func (d *Driver) OpenBucket(ctx context.Context, o drivers.BucketOptions) (drivers.Bucket, error) {
	if err := cmp.Or(ctx.Err(), drivers.CheckBucketName(o.Name), d.queues.Usable(ctx)); err != nil {
		return nil, err
	}
	version, err := d.ready(ctx, true)
	if err != nil {
		return nil, fmt.Errorf("bucket %s: %w", o.Name, err)
	}
	if version >= d.needed && !d.queues.Do(d.keep) {
		return nil, drivers.ErrClosed
	}
	return &bucket{d: d, o: o}, nil
}

// check returns the errors that need no request to the server.
func (b *bucket) check(ctx context.Context, key []byte) error {
	return cmp.Or(b.d.queues.Usable(ctx), drivers.CheckKey(key))
}

// row is Driver.row within the handlers' share of the pool.
func (b *bucket) row(ctx context.Context, sql string, args []any, into ...any) error {
	return b.d.handlers.Do(ctx, func() error { return b.d.row(ctx, sql, args, into...) })
}

// Get implements drivers.Bucket.
func (b *bucket) Get(ctx context.Context, key []byte) ([]byte, error) {
	if err := b.check(ctx, key); err != nil {
		return nil, err
	}
	var value []byte
	err := b.row(ctx, b.d.sql.kvGet, []any{b.o.Name, key}, &value)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil, drivers.ErrNotFound
	}
	return value, b.d.wrap("get from bucket "+b.o.Name, err)
}

// TimeLeft implements drivers.Expirer.
func (b *bucket) TimeLeft(ctx context.Context, key []byte) (time.Duration, error) {
	if err := b.check(ctx, key); err != nil {
		return 0, err
	}
	var ms int64
	err := b.row(ctx, b.d.sql.kvTimeLeft, []any{b.o.Name, key}, &ms)
	if errors.Is(err, pgx.ErrNoRows) {
		return 0, drivers.ErrNotFound
	}
	return time.Duration(ms) * time.Millisecond, b.d.wrap("get from bucket "+b.o.Name, err)
}

// Put implements drivers.Bucket.
func (b *bucket) Put(ctx context.Context, key, value []byte, ttl time.Duration) error {
	return b.write(ctx, key, value, ttl, false)
}

// Create implements drivers.Bucket.
func (b *bucket) Create(ctx context.Context, key, value []byte, ttl time.Duration) error {
	return b.write(ctx, key, value, ttl, true)
}

func (b *bucket) write(ctx context.Context, key, value []byte, ttl time.Duration, onlyNew bool) error {
	if err := b.check(ctx, key); err != nil {
		return err
	}
	if len(value) > MaxPayload {
		return fmt.Errorf("value of %d bytes, the driver takes %d: %w", len(value), MaxPayload, drivers.ErrTooLarge)
	}
	if value == nil {
		value = []byte{}
	}
	var answer int
	args := []any{b.o.Name, key, value, ceilMicro(min(ttl, maxTTL)), b.o.MaxKeys, b.o.MaxBytes, onlyNew}
	err := b.writeRow(ctx, b.d.sql.kvPut, args, &answer)
	switch {
	case err != nil:
		return b.d.wrap("put into bucket "+b.o.Name, err)
	case answer == 0:
		return drivers.ErrExists
	case answer < 0:
		b.d.refused.Store(true)
		return drivers.ErrQuota
	}
	return nil
}

// Replace implements drivers.Replacer.
func (b *bucket) Replace(ctx context.Context, key, old, value []byte, ttl time.Duration) error {
	if err := b.check(ctx, key); err != nil {
		return err
	}
	if len(value) > MaxPayload {
		return fmt.Errorf("value of %d bytes, the driver takes %d: %w", len(value), MaxPayload, drivers.ErrTooLarge)
	}
	if value == nil {
		value = []byte{}
	}
	var replaced int
	args := []any{b.o.Name, key, old, value, ceilMicro(min(ttl, maxTTL)), len(value) - len(old)}
	err := b.writeRow(ctx, b.d.sql.kvReplace, args, &replaced)
	if err == nil && replaced == 0 {
		return drivers.ErrNotFound
	}
	return b.d.wrap("replace in bucket "+b.o.Name, err)
}

// Delete implements drivers.Bucket.
func (b *bucket) Delete(ctx context.Context, key []byte) error {
	if err := b.check(ctx, key); err != nil {
		return err
	}
	var there bool
	err := b.row(ctx, b.d.sql.kvDelete, []any{b.o.Name, key}, &there)
	b.noteDeletion()
	if err == nil && !there {
		return drivers.ErrNotFound
	}
	return b.d.wrap("delete from bucket "+b.o.Name, err)
}

var _ drivers.Sizer = (*bucket)(nil)

// Size implements drivers.Sizer.
func (b *bucket) Size(ctx context.Context) (drivers.BucketSize, error) {
	size := drivers.BucketSize{MaxKeys: b.o.MaxKeys, MaxBytes: b.o.MaxBytes}
	err := b.row(ctx, b.d.sql.kvSize, []any{b.o.Name}, &size.Keys, &size.Bytes)
	if errors.Is(err, pgx.ErrNoRows) { // the first write creates the row
		return size, nil
	}
	return size, b.d.wrap("size of bucket "+b.o.Name, err)
}
