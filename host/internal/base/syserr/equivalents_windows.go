package syserr

import (
	"syscall"

	"golang.org/x/sys/windows"
)

// Go invents numbers for constants such as syscall.ECONNREFUSED, which Windows never returns. An asynchronous call of
// Winsock may also fail with a code of the file system.
var equivalents = map[syscall.Errno]syscall.Errno{
	windows.WSAECONNREFUSED:           syscall.ECONNREFUSED,
	windows.ERROR_CONNECTION_REFUSED:  syscall.ECONNREFUSED,
	windows.WSAECONNRESET:             syscall.ECONNRESET,
	windows.WSAECONNABORTED:           syscall.ECONNRESET,
	windows.WSAENETRESET:              syscall.ECONNRESET,
	windows.ERROR_NETNAME_DELETED:     syscall.ECONNRESET,
	windows.ERROR_CONNECTION_ABORTED:  syscall.ECONNRESET,
	windows.WSAESHUTDOWN:              syscall.EPIPE,
	windows.WSAETIMEDOUT:              syscall.ETIMEDOUT,
	windows.ERROR_SEM_TIMEOUT:         syscall.ETIMEDOUT,
	windows.WSAEHOSTUNREACH:           syscall.EHOSTUNREACH,
	windows.WSAEHOSTDOWN:              syscall.EHOSTUNREACH,
	windows.ERROR_HOST_UNREACHABLE:    syscall.EHOSTUNREACH,
	windows.WSAENETUNREACH:            syscall.ENETUNREACH,
	windows.ERROR_NETWORK_UNREACHABLE: syscall.ENETUNREACH,

	windows.ERROR_DIR_NOT_EMPTY:         syscall.ENOTEMPTY,
	windows.ERROR_DISK_FULL:             syscall.ENOSPC,
	windows.ERROR_HANDLE_DISK_FULL:      syscall.ENOSPC,
	windows.ERROR_NOT_SAME_DEVICE:       syscall.EXDEV,
	windows.ERROR_WRITE_PROTECT:         syscall.EROFS,
	windows.ERROR_FILENAME_EXCED_RANGE:  syscall.ENAMETOOLONG,
	windows.ERROR_TOO_MANY_OPEN_FILES:   syscall.EMFILE,
	windows.ERROR_CANT_RESOLVE_FILENAME: syscall.ELOOP,
	windows.ERROR_INVALID_NAME:          syscall.EINVAL,
}
