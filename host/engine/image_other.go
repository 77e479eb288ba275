//go:build !linux

package engine

import (
	"errors"
	"os"
)

var osPage = os.Getpagesize()

// Images exist only on Linux. On other systems every message starts a new instance.
type image struct {
	size uint64
	view []byte
	kept int
}

func newImage([]byte, uint64) (*image, error) {
	return nil, errors.New("memory images need Linux")
}

func (*image) newSpace() (*imageSpace, error) { return nil, errors.ErrUnsupported }

func (*image) same([]byte) bool { return false }

func (*image) free() {}

type imageSpace struct{ heapSpace }

func (*imageSpace) restore() error { return errors.ErrUnsupported }

func (*imageSpace) measure() uint64 { return 0 }
func (*imageSpace) written() uint64 { return 0 }

func (*imageSpace) mirrored() uint64 { return 0 }
