//go:build !linux

package image

import (
	"errors"

	"github.com/guesthand/guesthand/host/engine/internal/space"
)

// Image exists only on Linux. On other systems every message starts a new instance.
type Image struct {
	size uint64
	kept int
}

func New([]byte, uint64) (*Image, error) {
	return nil, errors.New("memory images need Linux")
}

func (*Image) NewSpace() (*Space, error) { return nil, errors.ErrUnsupported }

func (*Image) Same([]byte) bool { return false }

func (*Image) Free() {}

// Space is never made on this system.
type Space struct{ space.Space }

func (*Space) Bytes() []byte { return nil }

func (*Space) Restore() error { return errors.ErrUnsupported }

func (*Space) Measure() uint64 { return 0 }
func (*Space) Written() uint64 { return 0 }

func (*Space) Mirrored() uint64 { return 0 }
