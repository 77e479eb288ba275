//go:build unix

package folders

import (
	"io/fs"
	"syscall"
)

// SystemMask is the host's umask.
var SystemMask = readMask()

// readMask must change the umask to learn it, so it runs only while the program is initialized.
func readMask() fs.FileMode {
	mask := syscall.Umask(0o077)
	syscall.Umask(mask)
	return fs.FileMode(mask)
}
