package sysmem

import "golang.org/x/sys/unix"

func physical() (uint64, bool) {
	size, err := unix.SysctlUint64("hw.memsize")
	return size, err == nil
}
