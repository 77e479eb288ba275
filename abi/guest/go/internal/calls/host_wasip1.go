//go:build wasip1

package calls

import "unsafe"

// How WASI reads a time on the monotonic clock.
const Relative, Absolute = 0, 1

// AnsweredBy waits for the answer to a call or for a time, in nanoseconds, and reports whether the answer came first.
// The whole program waits with it.
func AnsweredBy(id int32, when int64, flags uint64) bool {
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

// Start begins a call and returns its id.
//
//go:wasmimport guesthand_v1 call_start
func Start(name, target string, body unsafe.Pointer, size uint32, ms int64) int32

// Wait reads the answer to a call and returns its size.
//
//go:wasmimport guesthand_v1 call_wait
func Wait(id int32, dst unsafe.Pointer, size uint32) int32
