//go:build wasip1

package calls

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

// FirstID is the id of an instance's first call. Most runs make only that one.
const FirstID = 3

// Package guesthand sets these during the start.
var (
	// FirstFile is the file with the number FirstID, or nil.
	FirstFile *os.File
	// ResultError returns the error for a negative result of the host, and nil for others.
	ResultError func(name string, n int32) error
)

// Pending is a call on its way. It is for packages that give a capability its usual API, such as guestnet.
type Pending struct {
	// Brief lets Wait hold up other goroutines and timers for a millisecond, which saves CPU time.
	Brief bool

	name string
	id   int32

	mu       sync.Mutex
	file     *os.File // nil until a Wait needs the scheduler
	deadline time.Time
	over     bool
}

// Begin is like guesthand.Call, but returns before the answer is there.
func Begin(name, target string, body []byte) (*Pending, error) {
	id := Start(name, target, unsafe.Pointer(unsafe.SliceData(body)), uint32(len(body)), 0)
	if id < 0 {
		return nil, ResultError(name, id)
	}
	return &Pending{name: name, id: id}, nil
}

// Wait returns the answer. Other goroutines continue meanwhile. After os.ErrDeadlineExceeded the call goes on, and Wait
// can be called again.
func (p *Pending) Wait() ([]byte, error) {
	if !p.Brief || !AnsweredBy(p.id, int64(moment), Relative) {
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
	Reading.Lock()
	defer Reading.Unlock()
	b, n := Sized(func(dst unsafe.Pointer, size uint32) int32 { return Wait(p.id, dst, size) })
	return b, ResultError(p.name, n)
}

// watch lets Go's scheduler wait for the call.
func (p *Pending) watch() (syscall.RawConn, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.over:
		return nil, os.ErrClosed
	case p.id == FirstID && FirstFile != nil: // Go's runtime must not have two files with one number
		p.file = FirstFile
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

// OnReturn has functions that run each time the handler has returned, while calls still work. An error replaces a
// success. Add to it in init.
var OnReturn []func() error
