// Package disk tells how much room a disk has left.
package disk

import (
	"fmt"
	"math"
)

// Space is what this user can still write to a disk.
type Space struct {
	Free, Total int64 // bytes
	Files       int64 // that can still be made
}

// unlimited is the number of free files on a disk that does not count them.
const unlimited = math.MaxInt64

// A disk with less than this is full. Its size does not matter: a large disk that is 99 % used still takes all writes.
const (
	minBytes = 1 << 20
	minFiles = 8
)

// Full returns an error with the remedy if the disk of a directory has no room, and otherwise nil. A disk that cannot be measured
// is not full.
func Full(dir string) error {
	s, err := Measure(dir)
	if err != nil {
		return nil
	}
	return s.full(dir)
}

// The text has no figures, so that it stays the same for as long as the disk is full.
func (s Space) full(dir string) error {
	switch {
	case s.Total == 0: // some network and virtual file systems tell nothing
	case s.Free < minBytes:
		return fmt.Errorf("the disk of %s is full; delete files there, or enlarge the disk", dir)
	case s.Files < minFiles:
		return fmt.Errorf("the disk of %s is full: it has no inodes left; delete files there, or enlarge the disk", dir)
	}
	return nil
}

// Ample reports whether a host can start on the disk, with room to spare.
func (s Space) Ample() bool {
	return s.Free >= min(max(s.Total/16, 2*minBytes), 64<<20) && s.Files >= 4*minFiles
}
