package image

import (
	"errors"
	"time"

	"golang.org/x/sys/unix"
)

// Asking the system which pages were written takes longer than the whole run of a small handler. So a busy instance
// gets a mirror: its own copy of the image's file, which the host may write to. The host changes a byte of each page in
// the file. If the instance's memory shows the change, the page is still the file's, so the guest has not written it.
// Every other page is restored.

const (
	// maxMirror is the size of the largest mirror.
	maxMirror = 256 << 10
	// An instance is busy if it has busyRuns within busyTime.
	busyRuns = 100
	busyTime = 50 * time.Millisecond
)

// needsMirror counts a run, and reports whether it is time for addMirror.
func (s *mapped) needsMirror() bool {
	s.runs++
	if s.mirror != nil || s.high > s.image.size || s.image.size > maxMirror || s.runs < busyRuns {
		return false
	}
	before := s.counted
	s.runs = 0
	s.counted = time.Now()
	return s.counted.Sub(before) < busyTime
}

// addMirror maps the image again, from a new mirror. After an error the space's state is unknown.
func (s *mapped) addMirror() (err error) {
	fd, err := unix.MemfdCreate("guesthand", unix.MFD_CLOEXEC)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, unix.Close(fd)) }()
	if err := unix.Fallocate(fd, 0, 0, int64(s.image.size)); err != nil {
		return err
	}
	s.mirror, err = unix.Mmap(fd, 0, len(s.image.view), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return err
	}
	for p, blank := range s.image.blank {
		if !blank {
			copy(s.mirror[p*osPage:][:osPage], s.image.page(p))
		}
	}
	return s.mapFile(fd, span{0, len(s.mirror)})
}

// Mirrored returns the size of the mirror in bytes, or 0.
func (s *mapped) Mirrored() uint64 { return uint64(len(s.mirror)) }

// putBackByMirror restores every page of the image that was written since it was mapped, and returns their number.
func (s *mapped) putBackByMirror() (written int) {
	const cacheLine = 64
	var first [maxMirror / 4096]byte
	pages := len(s.image.blank)
	// Bytes at the same place of each page would push each other out of the processor's cache.
	step := osPage + cacheLine
	for p := range pages {
		first[p] = s.mirror[p*step]
		s.mirror[p*step] = ^s.b[p*step]
	}
	for p := range pages {
		shared := s.b[p*step] == s.mirror[p*step]
		s.mirror[p*step] = first[p]
		if !shared {
			s.image.putBack(s.b, p)
			written++
		}
	}
	return written
}
