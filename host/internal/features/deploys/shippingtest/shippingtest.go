// Package shippingtest has a bucket for the tests of package shipping and the packages below it.
package shippingtest

import (
	"bytes"
	"context"
	"maps"
	"sync"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

// Bucket is a bucket in memory, whose whole content a test can read, replace and limit. Its zero value is empty. Values never expire.
type Bucket struct {
	mu     sync.Mutex
	values map[string][]byte
	room   int
	hook   func(call, key string) error
}

// Hook makes the bucket call hook before each call, which is "get", "put" or "delete". An error of hook fails the call.
func (b *Bucket) Hook(hook func(call, key string) error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.hook = hook
}

// Limit sets how many bytes the values may have together. 0 means any number.
func (b *Bucket) Limit(room int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.room = room
}

// Snapshot returns all values.
func (b *Bucket) Snapshot() map[string][]byte {
	b.mu.Lock()
	defer b.mu.Unlock()
	return maps.Clone(b.values)
}

// Restore replaces all values.
func (b *Bucket) Restore(values map[string][]byte) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.values = maps.Clone(values)
}

// Size returns how many bytes the values have together.
func (b *Bucket) Size() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.size()
}

func (b *Bucket) size() (n int) {
	for _, value := range b.values {
		n += len(value)
	}
	return n
}

func (b *Bucket) do(ctx context.Context, call string, key []byte, f func(old []byte, found bool) error) error {
	b.mu.Lock()
	hook := b.hook
	b.mu.Unlock()
	if hook != nil {
		if err := hook(call, string(key)); err != nil {
			return err
		}
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	old, found := b.values[string(key)]
	return f(old, found)
}

func (b *Bucket) set(key, value []byte) error {
	if b.room > 0 && b.size()-len(b.values[string(key)])+len(value) > b.room {
		return drivers.ErrQuota
	}
	if b.values == nil {
		b.values = map[string][]byte{}
	}
	b.values[string(key)] = bytes.Clone(value)
	return nil
}

// Get implements drivers.Bucket.
func (b *Bucket) Get(ctx context.Context, key []byte) (value []byte, err error) {
	err = b.do(ctx, "get", key, func(old []byte, found bool) error {
		if !found {
			return drivers.ErrNotFound
		}
		value = bytes.Clone(old)
		return nil
	})
	return value, err
}

// Put implements drivers.Bucket.
func (b *Bucket) Put(ctx context.Context, key, value []byte, _ time.Duration) error {
	return b.do(ctx, "put", key, func([]byte, bool) error { return b.set(key, value) })
}

// Create implements drivers.Bucket.
func (b *Bucket) Create(ctx context.Context, key, value []byte, _ time.Duration) error {
	return b.do(ctx, "put", key, func(_ []byte, found bool) error {
		if found {
			return drivers.ErrExists
		}
		return b.set(key, value)
	})
}

// Replace implements drivers.Replacer.
func (b *Bucket) Replace(ctx context.Context, key, old, value []byte, _ time.Duration) error {
	return b.do(ctx, "put", key, func(now []byte, found bool) error {
		if !found || !bytes.Equal(now, old) {
			return drivers.ErrNotFound
		}
		return b.set(key, value)
	})
}

// Delete implements drivers.Bucket.
func (b *Bucket) Delete(ctx context.Context, key []byte) error {
	return b.do(ctx, "delete", key, func(_ []byte, found bool) error {
		if !found {
			return drivers.ErrNotFound
		}
		delete(b.values, string(key))
		return nil
	})
}

// ListKeys implements drivers.KeyLister, with one page.
func (b *Bucket) ListKeys(ctx context.Context, prefix []byte, _ string, _ int) (keys [][]byte, next string, err error) {
	for key := range b.Snapshot() {
		if bytes.HasPrefix([]byte(key), prefix) {
			keys = append(keys, []byte(key))
		}
	}
	return keys, "", ctx.Err()
}
