//go:build !linux && !darwin && !windows && !wasip1

package guesthandtest

import (
	"errors"
	"unsafe"
)

func allowWrites(unsafe.Pointer) error { return errors.ErrUnsupported }
