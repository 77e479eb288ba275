package pieces

import (
	"hash/crc32"
	"sync"

	"github.com/guesthand/guesthand/host/internal/base/memo"
)

// maxKept is how many bytes of pieces stay in memory. Python's interpreter and library fit.
const maxKept = 32 << 20

// Known saves work when pieces of Source.Own are read again, as those of an interpreter are for each handler that wakes. Its
// methods may be called concurrently, and for a nil Known.
type Known struct {
	// InOwn reports whether Source.Own has a value for a key.
	InOwn func(key string) bool

	// sums has the CRC-32 of each value that has proved to match its key. A CRC finds later damage many times faster than the
	// digest does. It would not find a forgery, but write access to the data directory gives control of the host anyway.
	sums memo.Map[string, uint32]

	mu   sync.Mutex
	kept map[string][]byte // pieces that were read more than once
	size int
}

// prove reports whether a piece, which was stored as value, belongs to a key.
func (k *Known) prove(key string, piece, value []byte) bool {
	if k == nil {
		return keyOf(piece) == key
	}
	sum := crc32.ChecksumIEEE(value)
	if proved, known := k.sums.Get(key); known && proved == sum {
		k.keep(key, piece)
		return true
	}
	if keyOf(piece) != key {
		return false
	}
	k.sums.Set(key, sum)
	return true
}

// keep drops arbitrary pieces to make room. The ones that many handlers have soon come back.
func (k *Known) keep(key string, piece []byte) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.kept == nil {
		k.kept = map[string][]byte{}
	}
	k.size += cap(piece) - cap(k.kept[key])
	k.kept[key] = piece
	for other, dropped := range k.kept {
		if k.size <= maxKept {
			break
		}
		k.size -= cap(dropped)
		delete(k.kept, other)
	}
}

// piece returns a piece from memory, which the caller must not change, or nil. A piece that Own has lost must be copied again.
func (k *Known) piece(key string) []byte {
	if k == nil {
		return nil
	}
	k.mu.Lock()
	piece := k.kept[key]
	k.mu.Unlock()
	if piece == nil || !k.InOwn(key) {
		return nil
	}
	return piece
}
