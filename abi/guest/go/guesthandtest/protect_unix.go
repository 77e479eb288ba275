//go:build linux || darwin

package guesthandtest

import (
	"syscall"
	"unsafe"
)

// allowWrites makes the page of a word of read-only data writable.
func allowWrites(word unsafe.Pointer) error {
	size := syscall.Getpagesize()
	page := unsafe.Add(word, -int(uintptr(word)%uintptr(size)))
	return syscall.Mprotect(unsafe.Slice((*byte)(page), size), syscall.PROT_READ|syscall.PROT_WRITE)
}
