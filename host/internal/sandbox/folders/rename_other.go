//go:build !unix

package folders

import (
	"os"
	"syscall"
)

// renameOntoFolder fails, because this system cannot replace a folder in one step.
func renameOntoFolder(*os.Root, string, string) error { return syscall.EEXIST }
