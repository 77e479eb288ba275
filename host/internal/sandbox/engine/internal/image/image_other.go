//go:build !linux

package image

import (
	"errors"
	"io"
)

func writtenPages(memory []byte) []span { return allPages(memory) }

func (*Image) share([]byte) error { return errors.New("sharing it needs Linux") }

// Read needs Linux, as share does.
func Read(Layout, io.Reader, uint64, *Image, Account) (*Image, error) {
	return nil, errors.ErrUnsupported
}
