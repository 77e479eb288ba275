//go:build wasip1

package guesthand

import (
	"errors"
	"reflect"
	"runtime"
	"strings"
	"sync"
	"unsafe"
)

// A worker instance must tell the goroutines of a message from background work. The mark of a message is a profiler label,
// because that is the one thing that a goroutine passes on to those it starts.

// labels looks like an empty set of them to the runtime.
type labels struct{ _ []struct{ _, _ string } }

var (
	messageMark unsafe.Pointer // nil between messages
	unknownMark = unsafe.Pointer(new(labels))

	inTransaction bool // there is a message, and it has one
)

//go:linkname label runtime/pprof.runtime_getProfLabel
func label() unsafe.Pointer

//go:linkname setLabel runtime/pprof.runtime_setProfLabel
func setLabel(unsafe.Pointer)

// beginMessage makes this goroutine that of a new message.
func beginMessage() {
	inTransaction = text("worker") == "transaction"
	messageMark = unsafe.Pointer(new(labels))
	setLabel(messageMark)
}

// endMessage turns what the message has left into background work.
func endMessage() {
	messageMark, inTransaction = nil, false
	setLabel(nil)
}

// The targets of the call run_side.
const (
	unknownSide    = ""
	messageSide    = "message"
	backgroundSide = "background"
)

// side says for whom this goroutine works.
func side() string {
	switch own := label(); {
	case own == unknownMark:
		return unknownSide
	case own != nil && own == messageMark:
		return messageSide
	}
	return backgroundSide
}

// ActForReceiver lets this goroutine's statements count as those of the goroutine that waits on a channel: they are in the
// message's transaction, or they are background work. It is for relays, such as that of package guestdb.
//
// Go has no function that names that goroutine. So it reads the runtime's structures, after it has tried that on one of its own.
func ActForReceiver(channel reflect.Value) error {
	if messageMark == nil {
		return nil
	}
	if channel.Kind() != reflect.Chan || labelOffset() < 0 {
		if !inTransaction {
			setLabel(unknownMark)
			return nil
		}
		return errors.New("with " + runtime.Version() + " the SDK cannot keep background work out of a message's transaction; " +
			"upgrade it, or connect with guestdb.Dial")
	}
	if goroutine := (*runtimeChannel)(channel.UnsafePointer()).waiting(); goroutine != nil {
		setLabel(*(*unsafe.Pointer)(unsafe.Add(goroutine, labelOffset())))
	} else {
		setLabel(unknownMark)
	}
	return nil
}

// runtimeChannel and runtimeWaiter repeat the first fields of hchan and sudog in package runtime.
type runtimeChannel struct {
	_        [8]uintptr
	receiver *runtimeWaiter
}

type runtimeWaiter struct{ goroutine unsafe.Pointer }

// goroutineWords is how much of a goroutine's structure is searched for its label.
const goroutineWords = 54

// labelOffset returns where a goroutine has its label, or -1.
var labelOffset = sync.OnceValue(func() int {
	if v := runtime.Version(); !strings.HasPrefix(v, "go1.25") && !strings.HasPrefix(v, "go1.26") && !strings.HasPrefix(v, "go1.27") {
		return -1
	}
	probe := make(chan struct{})
	defer close(probe)
	go func() {
		setLabel(unknownMark)
		<-probe
	}()
	goroutine := (*runtimeChannel)(reflect.ValueOf(probe).UnsafePointer()).waiting()
	for offset := 0; goroutine != nil && offset < 8*goroutineWords; offset += 8 {
		if *(*uintptr)(unsafe.Add(goroutine, offset)) == uintptr(unknownMark) {
			return offset
		}
	}
	return -1
})

// maxYields is how many turns a goroutine gets to begin its wait.
const maxYields = 8

// waiting returns the goroutine that receives from the channel, or nil.
func (c *runtimeChannel) waiting() unsafe.Pointer {
	for range maxYields {
		if c.receiver != nil {
			return c.receiver.goroutine
		}
		runtime.Gosched()
	}
	return nil
}
