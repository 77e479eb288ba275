// Package syserr makes the errors of every system look like those of Linux. Libraries in handlers decide by an error's code
// whether a request may be repeated, and records and journals keep only its text.
package syserr

import (
	"errors"
	"os"
	"strings"
	"syscall"
)

// texts has Linux's words for the errors of connections.
var texts = map[syscall.Errno]string{
	syscall.ECONNREFUSED: "connection refused",
	syscall.ECONNRESET:   "connection reset by peer",
	syscall.EPIPE:        "broken pipe",
	syscall.ETIMEDOUT:    "connection timed out",
	syscall.EHOSTUNREACH: "no route to host",
	syscall.ENETUNREACH:  "network is unreachable",
}

// calls has Linux's names for the system calls that Go names in the errors of Windows.
var calls = map[string]string{"connectex": "connect", "wsarecv": "read", "wsasend": "write"}

// Portable returns an error that errors.Is compares equal to the constants of the package syscall, and that has Linux's text. Any
// error that needs no change is returned as it is, also nil.
func Portable(err error) error { return translate(err, equivalents) }

func translate(err error, equivalents map[syscall.Errno]syscall.Errno) error {
	own, ok := errors.AsType[syscall.Errno](err)
	if !ok {
		return err
	}
	errno, ok := equivalents[own]
	if !ok {
		return err
	}
	from, to := own.Error(), errno.Error()
	if text, ok := texts[errno]; ok {
		to = text
	}
	if call, ok := errors.AsType[*os.SyscallError](err); ok && calls[call.Syscall] != "" {
		from, to = call.Error(), calls[call.Syscall]+": "+to
	}
	return &translated{errno, strings.Replace(err.Error(), from, to, 1)}
}

// translated does not wrap the system's own error, which errors.Is could take for another one.
type translated struct {
	errno syscall.Errno
	text  string
}

func (e *translated) Error() string   { return e.text }
func (e *translated) Unwrap() error   { return e.errno }
func (e *translated) Timeout() bool   { return e.errno.Timeout() }
func (e *translated) Temporary() bool { return e.errno.Temporary() } // completes net.Error
