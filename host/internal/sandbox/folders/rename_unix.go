//go:build unix

package folders

import (
	"os"
	"path"

	"golang.org/x/sys/unix"
)

// renameOntoFolder lets the system decide about a target that is a folder. Package os refuses every such target, although
// POSIX lets a folder replace an empty one.
func renameOntoFolder(root *os.Root, from, to string) error {
	source, err := root.Open(path.Dir(from) + "/.")
	if err != nil {
		return err
	}
	defer source.Close()
	target, err := root.Open(path.Dir(to) + "/.")
	if err != nil {
		return err
	}
	defer target.Close()
	return unix.Renameat(int(source.Fd()), path.Base(from), int(target.Fd()), path.Base(to))
}
