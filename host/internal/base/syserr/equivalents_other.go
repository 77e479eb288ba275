//go:build !windows && !linux

package syserr

import "syscall"

// macOS and the BSDs have other words for a timeout, and another error for a machine that does not answer on the local network.
var equivalents = map[syscall.Errno]syscall.Errno{
	syscall.ETIMEDOUT: syscall.ETIMEDOUT,
	syscall.EHOSTDOWN: syscall.EHOSTUNREACH,
}
