//go:build !wasip1

package guesthandtest

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"runtime/pprof"
	"sync"
	"sync/atomic"
	"unsafe"
)

// active is the host of the run in progress, or nil.
var active atomic.Pointer[host]

// Libraries make their own http.Transport, and net/http has no hook that reaches those. So replaceMethod does what guesthttp does
// in a module: it replaces the method in the table through which clients call every such transport. Outside of a run, the
// replacement only calls the original.
var replaceMethod = sync.OnceValue(func() (ok bool) {
	theirs, ours := tableOf((*http.Transport)(nil)), tableOf((*diverted)(nil))
	err := errors.ErrUnsupported
	if theirs != nil && ours != nil {
		err = allowWrites(unsafe.Pointer(&theirs.method))
	}
	if err != nil {
		fmt.Fprintf(os.Stderr, "guesthandtest: warning: on this system, a transport other than http.DefaultTransport sends real "+
			"requests, even with a mock (%v)\n", err)
		return false
	}
	theirs.method = ours.method
	return true
})

// divert passes the requests of net/http to h, and marks the calling goroutine as the handler's.
func divert(h *host) (undo func()) {
	standard, isStandard := http.DefaultTransport.(*http.Transport)
	swaps := !replaceMethod() && isStandard
	if swaps {
		http.DefaultTransport = (*diverted)(standard)
	}
	active.Store(h)
	unmark := become(map[bool]unsafe.Pointer{false: inHandler, true: inMockedHandler}[h.m.HTTP != nil])
	return func() {
		unmark()
		active.Store(nil)
		if swaps {
			http.DefaultTransport = standard
		}
	}
}

// methodTable repeats ITab of Go's package internal/abi.
type methodTable struct {
	_, concrete unsafe.Pointer
	_           uint32 // Hash
	method      uintptr
}

// tableOf returns nil if the layout is not the expected one.
//
//go:noinline
func tableOf(t http.RoundTripper) *methodTable {
	var plain any = t
	table := *(**methodTable)(unsafe.Pointer(&t))
	if table.concrete != *(*unsafe.Pointer)(unsafe.Pointer(&plain)) {
		return nil
	}
	return table
}

type diverted http.Transport

func (d *diverted) RoundTrip(r *http.Request) (*http.Response, error) {
	real := (*http.Transport)(d).RoundTrip
	h, asker := active.Load(), whoAsks()
	if h == nil && (asker == inHandler || asker == inMockedHandler) { // a goroutine has outlasted its run
		h = new(host)
	}
	if h == nil || r.URL == nil || r.URL.Scheme != "http" && r.URL.Scheme != "https" {
		return real(r)
	}
	return h.roundTrip(r, real)
}

// A goroutine passes its profiling labels on to the goroutines that it starts. So labels tell the handler's goroutines from the mock's,
// also after their run.
var inHandler, inMockedHandler, inMock = newLabel("handler"), newLabel("handler with a mock"), newLabel("mock")

//go:linkname whoAsks runtime/pprof.runtime_getProfLabel
func whoAsks() unsafe.Pointer

//go:linkname setLabel runtime/pprof.runtime_setProfLabel
func setLabel(unsafe.Pointer)

func newLabel(part string) (label unsafe.Pointer) {
	pprof.Do(context.Background(), pprof.Labels("guesthandtest", part), func(context.Context) { label = whoAsks() })
	return label
}

func become(label unsafe.Pointer) (undo func()) {
	before := whoAsks()
	setLabel(label)
	return func() { setLabel(before) }
}
