package memo

import (
	"crypto/sha256"
	"hash/maphash"
	"runtime"
	"testing"
	"weak"
)

func TestSums(t *testing.T) {
	var s Sums
	recent := &copies{byHash: map[uint64]summed{}} // so that no garbage collection takes them
	s.recent = weak.Make(recent)
	expect := func(what string, content []byte, want [sha256.Size]byte) {
		t.Helper()
		if got := s.Of(content); got != want {
			t.Errorf("%s: Of() = %x, want %x", what, got, want)
		}
	}
	buffer := []byte("one")
	expect("new bytes", buffer, sha256.Sum256([]byte("one")))
	copy(buffer, "two")
	expect("a changed buffer", buffer, sha256.Sum256([]byte("two")))

	hash, marked := maphash.Bytes(seed, []byte("one")), [sha256.Size]byte{1}
	recent.byHash[hash] = summed{recent.byHash[hash].content, marked}
	expect("bytes that were seen", []byte("one"), marked)
	recent.byHash[hash] = summed{[]byte("other"), marked}
	expect("other bytes with the same hash", []byte("one"), sha256.Sum256([]byte("one")))

	large := make([]byte, maxSummed)
	expect("bytes beyond the bound", large, sha256.Sum256(large))
	if len(recent.byHash) != 2 {
		t.Errorf("%d copies, want 2", len(recent.byHash))
	}
	runtime.GC()
	if s.recent.Value() != nil {
		t.Error("the copies have outlived a garbage collection")
	}
}
