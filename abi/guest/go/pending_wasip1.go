//go:build wasip1

package guesthand

import (
	"os"
	"sync"
	"syscall"
	"time"
	"unsafe"
)

// moment is how long the whole program may wait for one answer. The way through Go's scheduler needs a file, a timer
// and a rebuilt stack, which cost more than a nearby server takes.
const moment = time.Millisecond

// Pending is a call on its way. It is for packages that give a capability its usual API, such as guestnet.
type Pending struct {
	// Brief lets Wait hold up other goroutines and timers for a millisecond, which saves CPU time.
	Brief bool

	name, target string
	id           int32

	mu       sync.Mutex
	file     *os.File // nil until a Wait needs the scheduler
	deadline time.Time
	over     bool
}

// Begin is like Call, but returns before the answer is there.
func Begin(name, target string, body []byte) (*Pending, error) {
	id := callStart(name, target, addr(body), uint32(len(body)), 0)
	if id < 0 {
		return nil, resultError(name, id)
	}
	noteTurn(name, target)
	return &Pending{name: name, target: target, id: id}, nil
}

// Wait returns the answer. Other goroutines continue meanwhile. After os.ErrDeadlineExceeded the call goes on, and Wait
// can be called again.
func (p *Pending) Wait() ([]byte, error) {
	counter := counterOf(p.name)
	*counter++
	defer callEnded(counter)
	if !p.Brief || !answeredBy(p.id, int64(moment), relative) {
		conn, err := p.watch()
		if err != nil {
			return nil, err
		}
		tries := 0
		if err := conn.Read(func(uintptr) bool { tries++; return tries > 1 }); err != nil {
			return nil, err
		}
	}
	defer p.Cancel()
	calling.Lock()
	defer calling.Unlock()
	b, n := sized(func(dst unsafe.Pointer, size uint32) int32 { return callWait(p.id, dst, size) })
	if onSocket(p.name) == "read" || n < 0 {
		delete(underWay.owing, p.target)
		underWay.received += min(1, len(b))
	}
	return b, resultError(p.name, n)
}

// watch lets Go's scheduler wait for the call.
func (p *Pending) watch() (syscall.RawConn, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.over:
		return nil, os.ErrClosed
	case p.id == firstRequest && firstWaiter != nil: // Go's runtime must not have two files with one number
		p.file = firstWaiter.file
	case p.file == nil:
		p.file = os.NewFile(uintptr(p.id), p.name)
	}
	if !p.deadline.IsZero() {
		if err := p.file.SetReadDeadline(p.deadline); err != nil {
			return nil, err
		}
	}
	return p.file.SyscallConn()
}

// SetDeadline sets when Wait gives up, also if it waits already. It does nothing once the call is over.
func (p *Pending) SetDeadline(t time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.deadline = t; p.file != nil {
		p.file.SetReadDeadline(t)
	}
}

// Cancel ends the call, and a Wait for it. It does nothing once the call is over.
func (p *Pending) Cancel() {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.over:
	case p.file != nil:
		p.file.Close()
	default:
		syscall.Close(int(p.id))
	}
	p.over = true
}

// onReturn has the functions of OnReturn.
var onReturn []func() error

// OnReturn adds a function that runs each time the handler has returned, while calls still work. Its error replaces a
// success. Call OnReturn in init.
func OnReturn(f func() error) { onReturn = append(onReturn, f) }
