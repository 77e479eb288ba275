package memo

import (
	"bytes"
	"crypto/sha256"
	"hash/maphash"
	"sync"
	"weak"
)

// maxSummed bounds the bytes that Sums keeps.
const maxSummed = 16 << 20

// Sums computes SHA-256 for bytes that often repeat, such as the interpreter in each script's module. Comparing them with a copy is
// many times faster than hashing them. The next garbage collection takes the copies, so they need no room of their own.
// The zero value is empty. Its method may be called concurrently.
type Sums struct {
	mu     sync.Mutex
	recent weak.Pointer[copies]
}

type copies struct {
	byHash map[uint64]summed
	bytes  int
}

type summed struct {
	content []byte
	sum     [sha256.Size]byte
}

var seed = maphash.MakeSeed()

// Of returns sha256.Sum256(content).
func (s *Sums) Of(content []byte) [sha256.Size]byte {
	hash := maphash.Bytes(seed, content)
	s.mu.Lock()
	recent := s.recent.Value()
	if recent == nil {
		recent = &copies{byHash: map[uint64]summed{}}
		s.recent = weak.Make(recent)
	}
	known, found := recent.byHash[hash]
	keeps := !found && recent.bytes+len(content) <= maxSummed
	if keeps {
		recent.bytes += len(content)
	}
	s.mu.Unlock()
	if found && bytes.Equal(known.content, content) {
		return known.sum
	}
	if !keeps {
		return sha256.Sum256(content)
	}
	known.content = bytes.Clone(content)
	known.sum = sha256.Sum256(known.content)
	s.mu.Lock()
	defer s.mu.Unlock()
	recent.byHash[hash] = known
	return known.sum
}
