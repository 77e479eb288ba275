//go:build wasip1

package guesthand

import (
	"runtime"
	"strings"
	"time"
	"unsafe"
)

// alone reports whether nothing else could run while this goroutine waits: there is no other goroutine, and no timer
// that could start one.
func alone() bool { return timers != nil && timers.pending() == 0 && runtime.NumGoroutine() == 1 }

// timers is nil if they were not found. Then every request waits in Go's scheduler, which only takes longer.
var timers *runtimeTimers

// Go has no function that counts timers. These two types repeat the first fields of timers and timeTimer in
// runtime/time.go. WebAssembly has one thread, so all timers are in one list.
type runtimeTimers struct {
	_            uintptr    // mu
	_            []struct{} // heap
	len, zombies int32      // zombies were stopped, but are still in the list
}

type runtimeTimer struct {
	_  [11]uintptr // from c to seq
	ts *runtimeTimers
}

func (t *runtimeTimers) pending() int32 { return t.len - t.zombies }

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
