//go:build unix

package folders

import (
	"io/fs"
	"syscall"
)

// Identity returns the numbers by which programs tell files apart, and the number of the file's names.
func Identity(info fs.FileInfo, _ string) (device, inode, links uint64) {
	s := info.Sys().(*syscall.Stat_t)
	return uint64(s.Dev), uint64(s.Ino), uint64(s.Nlink)
}
