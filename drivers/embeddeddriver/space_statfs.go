//go:build linux || darwin || freebsd

package embeddeddriver

import "syscall"

// diskSpace returns how many bytes this user can still write to the disk of a directory, and the size of that disk.
func diskSpace(dir string) (free, total int64, err error) {
	var fs syscall.Statfs_t
	if err := syscall.Statfs(dir, &fs); err != nil {
		return 0, 0, err
	}
	bytes := func(blocks float64) int64 { return int64(min(blocks*float64(fs.Bsize), endless)) }
	return bytes(float64(fs.Bavail)), bytes(float64(fs.Blocks)), nil
}
