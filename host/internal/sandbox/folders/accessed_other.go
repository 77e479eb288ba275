//go:build !linux

package folders

import (
	"io/fs"
	"time"
)

// Accessed returns a file's time of modification in place of its time of access.
func Accessed(info fs.FileInfo) time.Time { return info.ModTime() }
