// Package calls has the parts of a call to the host that package guesthand shares with the SDK's other packages.
package calls

import (
	"sync"
	"unsafe"
)

// Reading is held while an answer is read. The host keeps only the latest one, and a garbage collection may let another
// goroutine run before all of it is read.
var Reading sync.Mutex

// Sized reads a value whose size is unknown. The host copies what fits and returns the full size. If n is
// negative, it is an error of the host.
func Sized(read func(dst unsafe.Pointer, size uint32) int32) (b []byte, n int32) {
	b = make([]byte, 256)
	for {
		n = read(unsafe.Pointer(unsafe.SliceData(b)), uint32(len(b)))
		switch {
		case n < 0:
			return nil, n
		case int(n) <= len(b):
			return b[:n], n
		}
		b = make([]byte, n)
	}
}
