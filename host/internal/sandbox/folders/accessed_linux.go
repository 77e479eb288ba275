package folders

import (
	"io/fs"
	"syscall"
	"time"
)

// Accessed returns a file's time of access.
func Accessed(info fs.FileInfo) time.Time {
	if s, ok := info.Sys().(*syscall.Stat_t); ok {
		return time.Unix(s.Atim.Unix())
	}
	return info.ModTime()
}
