//go:build linux || darwin || freebsd

package disk

import "syscall"

// Measure returns the space on the disk of a directory.
func Measure(dir string) (Space, error) {
	var fs syscall.Statfs_t
	if err := syscall.Statfs(dir, &fs); err != nil {
		return Space{}, err
	}
	bounded := func(n float64) int64 { return int64(min(n, 1<<60)) }
	block := float64(fs.Bsize)
	s := Space{Free: bounded(float64(fs.Bavail) * block), Total: bounded(float64(fs.Blocks) * block), Files: unlimited}
	if fs.Files > 0 {
		s.Files = bounded(float64(fs.Ffree))
	}
	return s, nil
}
