//go:build !linux

package folders

import (
	"errors"
	"os"
)

// On other systems, a lock on a range belongs to the whole process, so it would not keep two runs apart.
var errOnlyLinux = errors.New("locks of this kind, which SQLite uses too, need a host on Linux")

func reopen(*os.File, int) (*os.File, error) { return nil, errOnlyLinux }

func lockRange(*os.File, Lock, Range) error { return unavailable(errOnlyLinux) }

func conflict(*os.File, Lock, Range) (Lock, error) { return Unlocked, unavailable(errOnlyLinux) }
