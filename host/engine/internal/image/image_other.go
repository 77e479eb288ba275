//go:build !linux

package image

import "errors"

func writtenPages(memory []byte) []span { return allPages(memory) }

func newShared([]byte, uint64, func([]byte) []span) (*Image, error) {
	return nil, errors.New("sharing it needs Linux")
}
