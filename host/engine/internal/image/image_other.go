//go:build !linux

package image

import "errors"

func writtenPages(memory []byte) []span { return allPages(memory) }

func (*Image) share([]byte) error { return errors.New("sharing it needs Linux") }
