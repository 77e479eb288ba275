//go:build wasip1

// Gosum is sum.wat in Go: it reads its payload and adds up the bytes. `make bench` builds it.
package main

import "unsafe"

//go:wasmimport guesthand_v1 payload_size
func payloadSize() int32

//go:wasmimport guesthand_v1 payload_read
func payloadRead(dst unsafe.Pointer, n, offset int32) int32

var (
	buffer []byte
	sum    uint64
)

//go:wasmexport handle
func handle() int64 {
	n := payloadSize()
	if int(n) > len(buffer) {
		buffer = make([]byte, n)
	}
	if n > 0 {
		payloadRead(unsafe.Pointer(&buffer[0]), n, 0)
	}
	s := uint64(0)
	for _, b := range buffer[:n] {
		s += uint64(b)
	}
	sum = s
	return 0
}

func main() {}
