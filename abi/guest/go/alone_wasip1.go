//go:build wasip1

package guesthand

import (
	"runtime"
	"strings"
	"time"
	"unsafe"
)

// alone reports whether this is the only goroutine. Then nothing else can run until the next timer is due.
func alone() bool { return timers != nil && runtime.NumGoroutine() == 1 }

// beforeTimers reports whether the response to a request comes before the next timer is due. It waits for the first
// of the two, and the whole program waits with it.
func beforeTimers(id int32) bool { return answeredBy(id, timers.next(), absolute) }

// How WASI reads a time on the monotonic clock.
const relative, absolute = 0, 1

// answeredBy is beforeTimers for any time, in nanoseconds.
func answeredBy(id int32, when int64, flags uint64) bool {
	// The layout and the numbers are those of WASI preview 1.
	const clock, readable, monotonic = 0, 1, 1
	subscriptions := [2]struct{ userdata, kind, id, time, precision, flags uint64 }{
		{kind: clock, id: monotonic, time: uint64(when), flags: flags},
		{kind: readable, id: uint64(id), userdata: readable},
	}
	var events [2]struct{ userdata, _, _, _ uint64 }
	var n uint32
	errno := pollOneoff(unsafe.Pointer(&subscriptions), unsafe.Pointer(&events), 2, &n)
	return errno == 0 && n == 1 && events[0].userdata == readable
}

//go:wasmimport wasi_snapshot_preview1 poll_oneoff
//go:noescape
func pollOneoff(subscriptions, events unsafe.Pointer, count uint32, n *uint32) int32

// timers is nil if they were not found. Then every request waits in Go's scheduler, which only takes longer.
var timers *runtimeTimers

// Go has no function that lists timers. These two types repeat the first fields of timers and timeTimer in
// runtime/time.go. WebAssembly has one thread, so all timers are in one list.
type runtimeTimers struct {
	_                            uintptr    // mu
	_                            []struct{} // heap
	len, zombies                 int32      // zombies were stopped, but are still in the list
	_                            uintptr    // raceCtx
	minWhenHeap, minWhenModified int64      // 0 for none
}

type runtimeTimer struct {
	_  [11]uintptr // from c to seq
	ts *runtimeTimers
}

func (t *runtimeTimers) pending() int32 { return t.len - t.zombies }

// next returns a time on the monotonic clock before which no timer is due.
func (t *runtimeTimers) next() int64 {
	if t.minWhenHeap == 0 || t.minWhenModified == 0 {
		return max(t.minWhenHeap, t.minWhenModified)
	}
	return min(t.minWhenHeap, t.minWhenModified)
}

// findTimers returns the runtime's timers. It returns nil for versions of Go whose layout we have not checked, and if
// the count does not follow a timer that is set and stopped.
func findTimers() *runtimeTimers {
	if v := runtime.Version(); !strings.HasPrefix(v, "go1.26") && !strings.HasPrefix(v, "go1.27") {
		return nil
	}
	probe := time.AfterFunc(time.Hour, func() {})
	defer probe.Stop()
	found := (*runtimeTimer)(unsafe.Pointer(probe)).ts
	if found == nil {
		return nil
	}
	with := found.pending()
	probe.Stop()
	if found.pending() != with-1 {
		return nil
	}
	return found
}
