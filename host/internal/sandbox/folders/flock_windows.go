package folders

import (
	"errors"
	"math"
	"os"
	"syscall"

	"golang.org/x/sys/windows"
)

// flock locks one byte far behind the file's end, because a lock on Windows also blocks reads of its bytes by others.
func flock(file *os.File, kind Lock) error {
	err := control(file, func(fd uintptr) error {
		at := &windows.Overlapped{OffsetHigh: math.MaxInt32}
		err := windows.UnlockFileEx(windows.Handle(fd), 0, 1, 0, at)
		if err != nil && !errors.Is(err, windows.ERROR_NOT_LOCKED) {
			return err
		}
		if kind == Unlocked {
			return nil
		}
		flags := uint32(windows.LOCKFILE_FAIL_IMMEDIATELY)
		if kind == Exclusive {
			flags |= windows.LOCKFILE_EXCLUSIVE_LOCK
		}
		return windows.LockFileEx(windows.Handle(fd), flags, 0, 1, 0, at)
	})
	switch {
	case err == nil:
		return nil
	case errors.Is(err, windows.ERROR_LOCK_VIOLATION):
		return syscall.EAGAIN
	}
	return unavailable(err)
}
