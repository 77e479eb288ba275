//go:build wasip1

package guesthand

import (
	"os"
	"time"
	"unsafe"
)

// Pending is a call on its way. It is for packages that give a capability its usual API, such as guestnet.
type Pending struct {
	name string
	id   int32
	file *os.File
}

// Begin is like Call, but returns before the answer is there.
func Begin(name, target string, body []byte) (*Pending, error) {
	id := callStart(name, target, addr(body), uint32(len(body)), 0)
	switch {
	case id < 0:
		return nil, resultError(name, id)
	case id == firstRequest && firstWaiter != nil: // Go's runtime must not have two files with one number
		return &Pending{name, id, firstWaiter.file}, nil
	}
	return &Pending{name, id, os.NewFile(uintptr(id), name)}, nil
}

// Wait returns the answer. Other goroutines continue meanwhile. After os.ErrDeadlineExceeded the call goes on, and Wait
// can be called again.
func (p *Pending) Wait() ([]byte, error) {
	conn, err := p.file.SyscallConn()
	if err != nil {
		return nil, err
	}
	tries := 0
	if err := conn.Read(func(uintptr) bool { tries++; return tries > 1 }); err != nil {
		return nil, err
	}
	defer p.Cancel()
	calling.Lock()
	defer calling.Unlock()
	b, n := sized(func(dst unsafe.Pointer, size uint32) int32 { return callWait(p.id, dst, size) })
	return b, resultError(p.name, n)
}

// SetDeadline sets when Wait gives up, also if it waits already. It does nothing once the call is over.
func (p *Pending) SetDeadline(t time.Time) { p.file.SetReadDeadline(t) }

// Cancel ends the call, and a Wait for it. It does nothing once the call is over.
func (p *Pending) Cancel() { p.file.Close() }

// onReturn has the functions of OnReturn.
var onReturn []func()

// OnReturn adds a function that runs each time the handler has returned, while calls still work. Call it in init.
func OnReturn(f func()) { onReturn = append(onReturn, f) }
