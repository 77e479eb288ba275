package webhooks

import (
	"crypto/sha256"
	"encoding/binary"
	"sync"
)

// mark is a short hash of an event's key or body. It is the same on all hosts.
type mark uint64

func markOf(h *hook, text string) mark {
	sum := sha256.Sum256([]byte(h.Name + "\n" + text))
	return mark(binary.BigEndian.Uint64(sum[:]))
}

// minRecent is how many of the latest marks a host keeps at least. At the default rate, that covers more than askEvery.
const minRecent = 1 << 15

// recent keeps a value for the latest marks, and for at most twice minRecent of them. The zero value is empty.
type recent[V any] struct {
	mu           sync.Mutex
	young, older map[mark]V
}

func (r *recent[V]) get(m mark) (value V, known bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if value, known = r.young[m]; !known {
		value, known = r.older[m]
	}
	return value, known
}

func (r *recent[V]) set(m mark, value V) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.young == nil || len(r.young) == minRecent {
		r.young, r.older = map[mark]V{}, r.young
	}
	r.young[m] = value
}
