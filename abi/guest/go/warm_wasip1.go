//go:build wasip1

package guesthand

import (
	"io"
	"runtime/metrics"
	"time"
)

// firstRequest is the id of an instance's first request. Most runs make only that one.
const firstRequest = 3

// firstWaiter waits for that request, or is nil.
var firstWaiter *waiter

// firstHeaders is an empty map for the headers of the first response, or nil.
var firstHeaders map[string][]string

// Go's runtime sets up many things when they are first used. Each message begins with the memory as it was after the
// start, so each message would set them up again. Using them once during the start saves that.
func init() {
	timers = findTimers()
	if isWorker {
		return // it has no image
	}
	if HostError(payloadSize()) != ErrNotGranted {
		return // a command, which starts for each message
	}
	warm.waiter = newWaiter(firstRequest, "request")
	if warm.waiter.file.SetReadDeadline(time.Time{}) == nil { // it fails if an older host does not let Go wait for the file
		firstWaiter = warm.waiter
	}
	firstHeaders = map[string][]string{"": nil} // a map gets its memory with its first key
	clear(firstHeaders)
	// The runtime builds a method table when a type is first asked for an interface.
	body := new(wholeBody)
	warm.reader, warm.writerTo, warm.sized = body, body, body
	metrics.Read(runnable)
	growStack(0)
	for range spareGoroutines {
		go func() {}()
	}
	time.Sleep(1) // lets the runtime's goroutines run until they wait
	// The allocator needs a span for each size of object, with and without pointers.
	for size := 8; size <= 2<<10; size += max(8, size/16) {
		warm.bytes = make([]byte, size)
		warm.pointers = make([]*byte, size/8)
	}
}

// spareGoroutines is how many goroutines begin and end during the start. The runtime keeps them for later ones.
const spareGoroutines = 4

// growStack enlarges the stack on which handlers will run. Otherwise the runtime would copy it, several times for each
// message that calls a large library. Its unused part costs a message nothing.
//
//go:noinline
func growStack(i int) byte {
	var frame [40 << 10]byte
	return frame[i] // without the index, the compiler would remove the array
}

// warm keeps what init made, so that it is on the heap and no finalizer closes the file.
var warm struct {
	waiter   *waiter
	bytes    []byte
	pointers []*byte
	reader   io.Reader
	writerTo io.WriterTo
	sized    interface{ Size() int64 }
}
