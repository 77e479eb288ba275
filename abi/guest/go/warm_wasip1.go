//go:build wasip1

package guesthand

import (
	"os"
	"time"
)

// firstRequest is the id of an instance's first request. Most runs make only that one.
const firstRequest = 3

// firstFile is the file on which that request waits, or nil.
var firstFile *os.File

// Go's runtime sets up many things when they are first used. Each message begins with the memory as it was after the
// start, so each message would set them up again. Using them once during the start saves that.
func init() {
	if HostError(payloadSize()) != ErrNotGranted {
		return // a command, which starts for each message
	}
	warm.file = os.NewFile(firstRequest, "request")
	if warm.file.SetReadDeadline(time.Time{}) == nil { // it fails if an older host does not let Go wait for the file
		firstFile = warm.file
	}
	time.Sleep(1) // lets the runtime's goroutines run until they wait
	// The allocator needs a span for each size of object, with and without pointers.
	for size := 8; size <= 2<<10; size += max(8, size/16) {
		warm.bytes = make([]byte, size)
		warm.pointers = make([]*byte, size/8)
	}
}

// warm keeps what init made, so that it is on the heap and no finalizer closes the file.
var warm struct {
	file     *os.File
	bytes    []byte
	pointers []*byte
}
