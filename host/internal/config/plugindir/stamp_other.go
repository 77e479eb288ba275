//go:build !linux && !darwin

package plugindir

import (
	"os"
	"time"
)

const openFlags = os.O_RDONLY

// changeTime is unknown on this system. Versions differ by size, modification time and file id.
func changeTime(os.FileInfo) time.Time { return time.Time{} }
