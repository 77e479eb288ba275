package images

import "syscall"

// diskSpace returns how many bytes this user can still write to the disk of a folder, and the size of that disk.
func diskSpace(dir string) (free, total int64, err error) {
	var fs syscall.Statfs_t
	err = syscall.Statfs(dir, &fs)
	bytes := func(blocks uint64) int64 { return int64(min(float64(blocks)*float64(fs.Bsize), 1<<60)) }
	return bytes(fs.Bavail), bytes(fs.Blocks), err
}
