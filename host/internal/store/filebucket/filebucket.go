// Package filebucket keeps the values of a bucket in a directory, so that the same code can work on the store and on this
// host's disk.
package filebucket

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/synced"
)

// Bucket has one file for each key. A key must be valid as the name of a file. Values never expire, and only one process may
// write them. Each write survives a power cut.
type Bucket struct {
	dir      string
	swapping sync.Mutex
}

var (
	_ drivers.Bucket   = (*Bucket)(nil)
	_ drivers.Replacer = (*Bucket)(nil)
)

// New returns the bucket in a directory. The first write creates the directory.
func New(dir string) *Bucket { return &Bucket{dir: dir} }

func (b *Bucket) file(key []byte) string { return filepath.Join(b.dir, string(key)) }

// Get implements drivers.Bucket.
func (b *Bucket) Get(_ context.Context, key []byte) ([]byte, error) {
	value, err := os.ReadFile(b.file(key))
	return value, notFound(err)
}

// Put implements drivers.Bucket.
func (b *Bucket) Put(_ context.Context, key, value []byte, _ time.Duration) error {
	if err := synced.MkdirAll(b.dir); err != nil {
		return err
	}
	return synced.WriteFile(b.file(key), value, 0o600)
}

// Create implements drivers.Bucket.
func (b *Bucket) Create(ctx context.Context, key, value []byte, ttl time.Duration) error {
	b.swapping.Lock()
	defer b.swapping.Unlock()
	switch _, err := b.Get(ctx, key); {
	case err == nil:
		return drivers.ErrExists
	case !errors.Is(err, drivers.ErrNotFound):
		return err
	}
	return b.Put(ctx, key, value, ttl)
}

// Replace implements drivers.Replacer.
func (b *Bucket) Replace(ctx context.Context, key, old, value []byte, ttl time.Duration) error {
	b.swapping.Lock()
	defer b.swapping.Unlock()
	switch now, err := b.Get(ctx, key); {
	case err != nil:
		return err
	case !bytes.Equal(now, old):
		return drivers.ErrNotFound
	}
	return b.Put(ctx, key, value, ttl)
}

// Delete implements drivers.Bucket.
func (b *Bucket) Delete(_ context.Context, key []byte) error { return notFound(os.Remove(b.file(key))) }

// Keys returns the names of all files, in their order. A name that begins with a dot belongs to a write that has not ended.
func (b *Bucket) Keys() ([]string, error) {
	entries, err := os.ReadDir(b.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	keys := make([]string, len(entries))
	for i, e := range entries {
		keys[i] = e.Name()
	}
	return keys, err
}

// Each calls visit for each value, and stops at the first error.
func (b *Bucket) Each(ctx context.Context, visit func(file string, value []byte) error) error {
	keys, err := b.Keys()
	if err != nil {
		return err
	}
	for _, key := range keys {
		if key[0] == '.' {
			continue
		}
		value, err := b.Get(ctx, []byte(key))
		if err != nil {
			return err
		}
		if err := visit(b.file([]byte(key)), value); err != nil {
			return err
		}
	}
	return nil
}

// Has reports whether a key is known to have a value.
func (b *Bucket) Has(key string) bool {
	_, err := os.Stat(b.file([]byte(key)))
	return err == nil
}

func notFound(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return drivers.ErrNotFound
	}
	return err
}
