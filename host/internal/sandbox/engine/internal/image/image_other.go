//go:build !linux

package image

import (
	"errors"
	"io"
)

func writtenPages(memory []byte) []span { return allPages(memory) }

var errNotLinux = errors.New("sharing it needs Linux")

// Slow returns why restoring an image takes a slower way on this system.
func Slow() error { return errNotLinux }

func (*Image) share([]byte) error { return errNotLinux }

// Read needs Linux, as share does.
func Read(Layout, io.Reader, uint64, *Image, Account) (*Image, error) {
	return nil, errors.ErrUnsupported
}
