//go:build wasip1

package guesthand

import "time"

// Go's runtime sets up many things when they are first used. Each message begins with the memory as it was after the
// start, so each message would set them up again. Using them once during the start saves that.
func init() {
	if HostError(payloadSize()) != ErrNotGranted {
		return // a command, which starts for each message
	}
	time.Sleep(1) // sets up the poller, and lets the runtime's goroutines run until they wait
	// The allocator needs a span for each size of object, with and without pointers.
	for size := 8; size <= 2<<10; size += max(8, size/16) {
		warm.bytes = make([]byte, size)
		warm.pointers = make([]*byte, size/8)
	}
}

// warm makes the allocations of init go to the heap.
var warm struct {
	bytes    []byte
	pointers []*byte
}
