package image

import (
	"errors"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/space"
)

var (
	errNoMemory = errors.New("the system has no memory for a copy of the image")
	errGrown    = errors.New("the memory has grown too much to be kept")
)

// original holds an image in ordinary memory.
type original struct {
	image *Image
	bytes space.Space
}

// newUnshared makes an image that its instances copy, for the given reason.
func newUnshared(memory []byte, maximum uint64, why error) (*Image, error) {
	i := outline(memory, maximum, allPages(memory))
	i.view, i.unshared = memory, why
	own, err := i.copyTo(space.New(i.size, false))
	if err != nil {
		return nil, err
	}
	i.view, i.store = own.Bytes(), original{i, own}
	return i, nil
}

func (o original) newSpace() (Space, error) { return o.image.copyTo(space.New(o.image.maximum, false)) }
func (o original) free()                    { o.bytes.Free() }

// copyTo takes over an empty space.
func (i *Image) copyTo(empty space.Space) (Space, error) {
	s := &copied{Space: empty, image: i}
	if s.Resize(i.size) == nil {
		s.Free()
		return nil, errNoMemory
	}
	for p, blank := range i.blank {
		if !blank {
			i.putBack(s.b, p)
		}
	}
	return s, nil
}

// copied is a Space with its own copy of the image. The system does not say which pages were written, so all are compared.
type copied struct {
	space.Space // it never shrinks
	image       *Image
	b           []byte
}

// Resize implements space.Space.
func (s *copied) Resize(size uint64) []byte {
	if size > uint64(len(s.b)) {
		b := s.Space.Resize(size)
		if b == nil {
			return nil
		}
		s.b = b
	}
	return s.b[:size:size]
}

// Restore implements Space. Only Free gives memory back, so a space that has more than doubled is not restored.
func (s *copied) Restore() error {
	if uint64(len(s.b)) > 2*s.image.size {
		return errGrown
	}
	for p := range len(s.b) / osPage {
		if s.image.differs(s.b, p) {
			s.image.putBack(s.b, p)
		}
	}
	return nil
}

func (s *copied) Bytes() []byte    { return s.b }
func (s *copied) Measure() uint64  { return s.image.size }
func (s *copied) Written() uint64  { return uint64(len(s.b)) }
func (s *copied) Mirrored() uint64 { return 0 }
