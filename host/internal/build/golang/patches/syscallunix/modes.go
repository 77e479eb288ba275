//go:build ignore

package unix

import "syscall"

// os.Root calls these functions, which bypass package syscall.

func Mkdirat(dirfd int, path string, mode uint32) error {
	return syscall.GuesthandCreate(path, mode, func() error { return originalMkdirat(dirfd, path, mode) })
}

func Fchmodat(dirfd int, path string, mode uint32, flags int) error {
	return syscall.GuesthandChmod(dirfd, path, mode)
}

func Fstatat(dirfd int, path string, stat *syscall.Stat_t, flags int) error {
	err := originalFstatat(dirfd, path, stat, flags)
	return syscall.GuesthandAddMode(dirfd, path, flags&AT_SYMLINK_NOFOLLOW == 0, stat, err)
}
