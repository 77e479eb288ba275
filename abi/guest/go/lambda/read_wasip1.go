//go:build wasip1

package lambda

import (
	"unsafe"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
)

// readAttribute copies as much of an attribute as fits, and returns its full size: 0 if it is absent.
func readAttribute(name string, dst []byte) int {
	return int(max(0, attributeRead(name, unsafe.Pointer(unsafe.SliceData(dst)), uint32(len(dst)))))
}

// readPayload copies as much of the payload as fits, and returns how much that is.
func readPayload(_ *guesthand.Message, dst []byte) int {
	return int(max(0, payloadRead(unsafe.Pointer(unsafe.SliceData(dst)), uint32(len(dst)), 0)))
}

//go:wasmimport guesthand_v1 attribute_read
func attributeRead(name string, dst unsafe.Pointer, size uint32) int32

//go:wasmimport guesthand_v1 payload_read
func payloadRead(dst unsafe.Pointer, size, offset uint32) int32
