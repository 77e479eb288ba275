// Package memo remembers results that are costly to compute again.
package memo

import "sync"

// Max is how many results a Map remembers.
const Max = 1 << 16

// Map forgets an arbitrary result when it is full. The zero value is empty. Its methods may be called concurrently.
type Map[K comparable, V any] struct {
	mu  sync.Mutex
	all map[K]V
}

// Get returns the result for a key, if it is still known.
func (m *Map[K, V]) Get(key K) (value V, known bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	value, known = m.all[key]
	return value, known
}

// Set remembers a result.
func (m *Map[K, V]) Set(key K, value V) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.all == nil {
		m.all = map[K]V{}
	}
	for other := range m.all {
		if len(m.all) < Max {
			break
		}
		delete(m.all, other)
	}
	m.all[key] = value
}
