//go:build wasip1

package guesthand

import (
	"cmp"
	"runtime"
	"slices"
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

// timers is nil if they were not found. Then every request waits in Go's scheduler, and no run waits for a timer.
var timers *runtimeTimers

// Go has no function that lists timers. These types repeat the first fields of timers, timeTimer and timer in
// runtime/time.go. WebAssembly has one thread, so all timers are in one list.
type runtimeTimers struct {
	_                            uintptr // mu
	heap                         []heapEntry
	len, zombies                 int32   // zombies were stopped, but are still in the list
	_                            uintptr // raceCtx
	minWhenHeap, minWhenModified int64   // 0 for none
}

type runtimeTimer struct {
	_ [2]uintptr // c and init
	timer
}

type heapEntry struct {
	timer *timer
	_     int64 // when
}

type timer struct {
	_            uintptr // mu
	_, state     uint8
	isChan       bool
	_            [2]uint32 // blocked and rand
	when, period int64
	_            uintptr // f
	arg          any     // for time.AfterFunc, its function
	_            uintptr // seq
	ts           *runtimeTimers
}

// zombie is a bit of timer.state.
const zombie = 4

// nanotime reads the clock of timers.
//
//go:linkname nanotime runtime.nanotime
func nanotime() int64

// oneShots returns the timers that will fire once, the earliest first. t may be nil.
func (t *runtimeTimers) oneShots(except []*timer) (found []*timer) {
	if t == nil || t.pending() == 0 {
		return nil
	}
	found = make([]*timer, 0, len(t.heap)) // an allocation in the loop could let the runtime change the heap
	for _, entry := range t.heap {
		if one := entry.timer; one.period == 0 && one.state&zombie == 0 && !slices.Contains(except, one) {
			found = append(found, one)
		}
	}
	slices.SortFunc(found, func(a, b *timer) int { return cmp.Compare(a.when, b.when) })
	return found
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
