package guesthandtest

import (
	"syscall"
	"unsafe"
)

// allowWrites makes the page of a word of read-only data writable.
func allowWrites(word unsafe.Pointer) error {
	var before uint32
	protect := syscall.NewLazyDLL("kernel32.dll").NewProc("VirtualProtect")
	if ok, _, err := protect.Call(uintptr(word), unsafe.Sizeof(word), syscall.PAGE_READWRITE, uintptr(unsafe.Pointer(&before))); ok == 0 {
		return err
	}
	return nil
}
