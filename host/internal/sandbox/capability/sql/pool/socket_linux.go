package pool

import (
	"io"
	"net"
	"os"
	"syscall"
	"unsafe"
)

// socket is a net.Conn that reads and writes with raw system calls, which bypass Go's scheduler. The descriptor never
// blocks, but each ordinary system call wakes the runtime's monitor thread, which then often hands the processor to
// another thread. A message makes several round trips to the database, so this cost adds up. Waiting, deadlines and
// Close are still those of package net.
type socket struct {
	net.Conn
	raw syscall.RawConn
}

// direct wraps c in a socket. It returns c unchanged if c has no file descriptor.
func direct(c net.Conn) net.Conn {
	if system, ok := c.(syscall.Conn); ok {
		if raw, err := system.SyscallConn(); err == nil {
			return &socket{c, raw}
		}
	}
	return c
}

func (s *socket) Read(b []byte) (int, error) {
	if len(b) == 0 || len(b) > buffer { // A large read takes long, so the scheduler should know of it.
		return s.Conn.Read(b)
	}
	t := transfer{call: syscall.SYS_READ, b: b}
	switch err := s.raw.Read(t.try); {
	case err != nil:
		return 0, err
	case t.errno != 0:
		return 0, s.failure("read", t.errno)
	case t.n == 0:
		return 0, io.EOF
	}
	return t.n, nil
}

func (s *socket) Write(b []byte) (n int, err error) {
	if len(b) > buffer {
		return s.Conn.Write(b)
	}
	for n < len(b) {
		t := transfer{call: syscall.SYS_WRITE, b: b[n:]}
		if err := s.raw.Write(t.try); err != nil {
			return n, err
		}
		if t.errno != 0 {
			return n, s.failure("write", t.errno)
		}
		n += t.n
	}
	return n, nil
}

// failure returns an error of the same form as those of package net.
func (s *socket) failure(op string, errno syscall.Errno) error {
	return &net.OpError{Op: op, Net: s.RemoteAddr().Network(), Source: s.LocalAddr(), Addr: s.RemoteAddr(),
		Err: os.NewSyscallError(op, errno)}
}

// transfer is a read or a write, with its result.
type transfer struct {
	call  uintptr
	b     []byte
	n     int
	errno syscall.Errno
}

// try makes the system call, and reports false if the descriptor is not ready.
func (t *transfer) try(fd uintptr) bool {
	for {
		n, _, errno := syscall.RawSyscall(t.call, fd, uintptr(unsafe.Pointer(&t.b[0])), uintptr(len(t.b)))
		if errno != syscall.EINTR {
			t.n = int(n)
			t.errno = errno
			return errno != syscall.EAGAIN
		}
	}
}
