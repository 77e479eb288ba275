package memo

import (
	"crypto/sha256"
	"runtime"
	"testing"
)

func TestSumsWorkWithoutCopies(t *testing.T) {
	var s Sums
	content := []byte("one")
	for _, when := range []string{"at first", "after a garbage collection"} {
		if got, want := s.Of(content), sha256.Sum256(content); got != want {
			t.Errorf("%s, Of() = %x, want %x", when, got, want)
		}
		runtime.GC()
	}
}
