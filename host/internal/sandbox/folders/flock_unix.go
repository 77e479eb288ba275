//go:build unix

package folders

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

func flock(file *os.File, kind Lock) error {
	how := [...]int{Unlocked: unix.LOCK_UN, Shared: unix.LOCK_SH, Exclusive: unix.LOCK_EX}[kind]
	return lockError(control(file, func(fd uintptr) error { return unix.Flock(int(fd), how|unix.LOCK_NB) }))
}

// lockError makes a refusal of every error but a conflict. Some network file systems have no locks.
func lockError(err error) error {
	if err == nil || errors.Is(err, unix.EAGAIN) {
		return err
	}
	return unavailable(err)
}
