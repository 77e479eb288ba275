//go:build !linux

package image

import "errors"

func share([]byte, uint64) (*Image, error) { return nil, errors.New("sharing it needs Linux") }
