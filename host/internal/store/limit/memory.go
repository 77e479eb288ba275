package limit

import (
	"bytes"
	"context"
	"maps"
	"sync"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

// Bucket is where hosts agree. The methods are those of drivers.Bucket and drivers.Replacer.
type Bucket interface {
	Get(ctx context.Context, key []byte) ([]byte, error)
	Create(ctx context.Context, key, value []byte, ttl time.Duration) error
	Replace(ctx context.Context, key, old, value []byte, ttl time.Duration) error
	Delete(ctx context.Context, key []byte) error
}

// Alone returns a bucket in memory, for a host whose broker has none. Its limits hold for this host only.
func Alone() Bucket { return &memory{values: map[string]remembered{}} }

type memory struct {
	mu     sync.Mutex
	values map[string]remembered
	swept  time.Time
}

type remembered struct {
	value   []byte
	expires time.Time
}

func (m *memory) Get(_ context.Context, key []byte) ([]byte, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	value, ok := m.find(key)
	if !ok {
		return nil, drivers.ErrNotFound
	}
	return value, nil
}

func (m *memory) Create(_ context.Context, key, value []byte, ttl time.Duration) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, ok := m.find(key); ok {
		return drivers.ErrExists
	}
	m.put(key, value, ttl)
	return nil
}

func (m *memory) Replace(_ context.Context, key, old, value []byte, ttl time.Duration) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if found, ok := m.find(key); !ok || !bytes.Equal(found, old) {
		return drivers.ErrNotFound
	}
	m.put(key, value, ttl)
	return nil
}

// find returns the value of a key. The caller holds the lock, as for put.
func (m *memory) find(key []byte) (value []byte, ok bool) {
	r, ok := m.values[string(key)]
	return r.value, ok && time.Now().Before(r.expires)
}

func (m *memory) put(key, value []byte, ttl time.Duration) {
	now := time.Now()
	if now.Sub(m.swept) > time.Minute {
		maps.DeleteFunc(m.values, func(_ string, r remembered) bool { return !now.Before(r.expires) })
		m.swept = now
	}
	m.values[string(key)] = remembered{value, now.Add(ttl)}
}

func (m *memory) Delete(_ context.Context, key []byte) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.values, string(key))
	return nil
}
