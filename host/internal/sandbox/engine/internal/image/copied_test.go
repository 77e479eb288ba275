package image

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/space"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

const pageSize = rewrite.PageSize

// Windows has its memories on the heap, where they move when they grow.
func TestCopyIsRestoredExactly(t *testing.T) {
	const size, maximum = 4 * pageSize, 20 * pageSize
	r := rand.New(rand.NewPCG(1, 2))
	scribble := func(b []byte) {
		for range 20 {
			b[r.IntN(len(b))]++
		}
	}
	want := make([]byte, maximum)
	scribble(want[:size])
	started := bytes.Clone(want[:size])
	i, err := newUnshared(started, maximum, errors.ErrUnsupported)
	if err != nil {
		t.Fatal(err)
	}
	defer i.Free()
	clear(started)
	for _, onHeap := range []bool{false, true} {
		s, err := i.copyTo(space.New(maximum, onHeap))
		if err != nil {
			t.Fatal(err)
		}
		defer s.Free()
		s.Resize(pageSize) // an instance begins with the module's minimum
		for round := range 50 {
			b := s.Resize(uint64(size + r.IntN(5)*pageSize))
			if !bytes.Equal(b, want[:len(b)]) {
				t.Fatalf("on the heap %t, round %d: the memory is not the image followed by zeros", onHeap, round)
			}
			scribble(b)
			s.Resize(size)
			if err := s.Restore(); err != nil || s.Written() < uint64(len(b)) {
				t.Fatalf("Restore() = %v, and counts %d of %d bytes", err, s.Written(), len(b))
			}
		}
		s.Resize(maximum)
		if err := s.Restore(); !errors.Is(err, errGrown) {
			t.Errorf("Restore() after a large run = %v, want %v", err, errGrown)
		}
	}
}
