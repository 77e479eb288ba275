package folders

import (
	"fmt"
	"os"
	"slices"

	"golang.org/x/sys/unix"
)

// lockTypes has the system's number for each Lock.
var lockTypes = []int16{Unlocked: unix.F_UNLCK, Shared: unix.F_RDLCK, Exclusive: unix.F_WRLCK}

// reopen opens the same file once more, even if its name has changed. Unlike a duplicate, the result has its own locks.
func reopen(file *os.File, flags int) (again *os.File, err error) {
	err = control(file, func(fd uintptr) (err error) {
		again, err = os.OpenFile(fmt.Sprint("/proc/self/fd/", fd), flags, 0)
		return err
	})
	return again, err
}

// lockRange takes an open file description lock. Such a lock conflicts with the ordinary locks of other processes.
func lockRange(file *os.File, kind Lock, r Range) error {
	_, err := fcntlLock(file, unix.F_OFD_SETLK, kind, r)
	return err
}

func conflict(file *os.File, kind Lock, r Range) (Lock, error) {
	return fcntlLock(file, unix.F_OFD_GETLK, kind, r)
}

func fcntlLock(file *os.File, command int, kind Lock, r Range) (Lock, error) {
	lock := unix.Flock_t{Type: lockTypes[kind], Start: r.Start, Len: r.Length}
	err := control(file, func(fd uintptr) error { return unix.FcntlFlock(fd, command, &lock) })
	return Lock(slices.Index(lockTypes, lock.Type)), lockError(err)
}
