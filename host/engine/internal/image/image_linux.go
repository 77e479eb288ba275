package image

import (
	"bytes"
	"errors"
	"fmt"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Image is the memory of a newly started instance, in a memfd. The instances made from it map it copy-on-write.
// So they share every page that none of them has written, and a written page is restored by copying it from the
// image.
type Image struct {
	fd   int
	size uint64 // whole WebAssembly pages
	view []byte // all of it, read-only
	// blank marks the system's pages that hold only zeros. They are holes in the file.
	blank []bool
	kept  int // the number of pages that are not blank

	most uint64 // the size to which an instance's memory may grow
}

// New copies memory, whose size is whole pages. Instances made from it may grow to most bytes. An error
// means that the system has no memfd, or no memory for one.
func New(memory []byte, most uint64) (*Image, error) {
	return makeImage(memory, most, writtenPages(memory))
}

// span is a range of whole pages.
type span struct{ at, size int }

// writtenPages returns the parts of memory that were written since the system provided them. The rest holds zeros.
// Reading that would make the system provide its pages, which takes longer than everything else here.
func writtenPages(memory []byte) []span {
	var written []span
	base := uintptr(unsafe.Pointer(unsafe.SliceData(memory)))
	if base%uintptr(osPage) != 0 || !pagemap.works() || pagemap.written(&pageSearch{}, base, len(memory),
		func(at, size int) { written = append(written, span{at, size}) }) != nil {
		return []span{{0, len(memory)}}
	}
	return written
}

// makeImage copies the written parts of memory.
func makeImage(memory []byte, most uint64, written []span) (*Image, error) {
	fd, err := unix.MemfdCreate("guesthand", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("memfd_create: %w", err)
	}
	i := &Image{fd: fd, size: uint64(len(memory)), most: max(most, uint64(len(memory)))}
	if err := i.fill(memory, written); err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	return i, nil
}

func (i *Image) fill(memory []byte, written []span) error {
	if err := unix.Ftruncate(i.fd, int64(len(memory))); err != nil {
		return fmt.Errorf("size the image: %w", err)
	}
	i.blank = make([]bool, len(memory)/osPage)
	for p := range i.blank {
		i.blank[p] = true
	}
	zero := make([]byte, osPage)
	for _, w := range written {
		for at := w.at; at < w.at+w.size; at += osPage {
			page := memory[at:][:osPage]
			if bytes.Equal(page, zero) {
				continue
			}
			i.blank[at/osPage] = false
			i.kept++
			// A write to a memfd is complete or fails, because no signal interrupts it.
			if _, err := unix.Pwrite(i.fd, page, int64(at)); err != nil {
				return fmt.Errorf("write the image: %w", err)
			}
		}
	}
	var err error
	if i.view, err = unix.Mmap(i.fd, 0, len(memory), unix.PROT_READ, unix.MAP_PRIVATE); err != nil {
		return fmt.Errorf("map the image: %w", err)
	}
	return nil
}

// NewSpace returns a space that holds the image, for one instance.
func (i *Image) NewSpace() (*Space, error) {
	b, err := unix.Mmap(-1, 0, int(i.most), unix.PROT_NONE, unix.MAP_PRIVATE|unix.MAP_ANON|unix.MAP_NORESERVE)
	if err != nil {
		return nil, fmt.Errorf("reserve memory: %w", err)
	}
	s := &Space{image: i, b: b, usable: i.size, high: i.size}
	// With huge pages, one written byte would mean restoring a whole huge page. Kernels without them return
	// EINVAL.
	_ = unix.Madvise(b, unix.MADV_NOHUGEPAGE)
	if err := s.mapFile(i.fd); err != nil {
		return nil, errors.Join(fmt.Errorf("map the image: %w", err), unix.Munmap(b))
	}
	return s, nil
}

// Same reports whether memory equals the image. It skips blank pages, because reading them would allocate them.
func (i *Image) Same(memory []byte) bool {
	for p, blank := range i.blank {
		if !blank && !bytes.Equal(memory[p*osPage:][:osPage], i.view[p*osPage:][:osPage]) {
			return false
		}
	}
	return len(memory) == len(i.view)
}

// isBlank reports whether a page begins as zeros, like all pages after the image.
func (i *Image) isBlank(p int) bool { return p >= len(i.blank) || i.blank[p] }

// Free releases the image. No instance made from it may be left.
func (i *Image) Free() {
	// Both fail only for an address or a descriptor that is not valid.
	_ = unix.Munmap(i.view)
	_ = unix.Close(i.fd)
}

// Space is the memory of one instance: the image, followed by room to grow.
type Space struct {
	image  *Image
	b      []byte
	usable uint64 // the number of bytes that may be accessed
	high   uint64 // the largest size handed out since the last restore

	search pageSearch
	held   int // pages that the last restore found written
	copied int // pages restored since the space was last entirely mapped from the image, or found steady

	mirror  []byte // nil until the instance is busy; see mirror_linux.go
	runs    int    // since counted
	counted time.Time
}

// mapFile maps a file that holds the image over the beginning of the space, copy-on-write.
func (s *Space) mapFile(fd int) error {
	_, err := unix.MmapPtr(fd, 0, unsafe.Pointer(unsafe.SliceData(s.b)), uintptr(s.image.size),
		unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_FIXED)
	return err
}

// Bytes returns all of the space that may be accessed.
func (s *Space) Bytes() []byte { return s.b[:s.usable] }

// Resize implements space.Space.
func (s *Space) Resize(size uint64) []byte {
	if size > s.usable {
		if err := unix.Mprotect(s.b[s.usable:size], unix.PROT_READ|unix.PROT_WRITE); err != nil {
			return nil
		}
		s.usable = size
	}
	s.high = max(s.high, size)
	return s.b[:size:size]
}

// Free implements space.Space.
func (s *Space) Free() {
	// Munmap fails only for an address that is not mapped.
	_ = unix.Munmap(s.b)
	if s.mirror != nil {
		_ = unix.Munmap(s.mirror)
	}
}

const (
	// manyPages is the number of restored pages after which the system drops all written pages, unless runs still
	// change them. Until then, a page that was written once is copied after every message.
	manyPages = 4096
	// maxSteady is the most pages that a space keeps for longer than that.
	maxSteady = 1024
	// longTail is the size above which grown memory is dropped at once, instead of searched for written pages.
	longTail = 1 << 20
)

// Restore returns the space to its first state: the image, followed by zeros. After an error its state is
// unknown.
func (s *Space) Restore() error {
	high := s.high
	if !pagemap.works() {
		s.Measure()
		return s.drop()
	}
	if s.needsMirror() {
		return s.addMirror()
	}
	if high-s.image.size > longTail {
		s.Measure() // the budget needs to know how much of the image a run changes
		return s.drop()
	}
	if s.copied+s.held >= manyPages && s.steady() {
		s.copied = 0
	}
	n, err := s.putBack(high)
	if err != nil {
		return s.drop()
	}
	s.high = s.image.size
	s.held = n
	s.copied += n
	if s.copied >= manyPages {
		return s.drop()
	}
	return nil
}

// steady reports whether the last run changed at least half of the written pages. The next run would probably
// write them again, and a page fault costs many times as much as a copy.
func (s *Space) steady() bool {
	if s.held > maxSteady {
		return false
	}
	written, changed := 0, 0
	err := s.find(s.high, func(at, size int) {
		for p := at / osPage; p < (at+size)/osPage; p++ {
			written++
			if s.changed(p) {
				changed++
			}
		}
	})
	return err == nil && written <= maxSteady && 2*changed >= written
}

func (s *Space) changed(p int) bool {
	page := s.b[p*osPage:][:osPage]
	if s.image.isBlank(p) {
		return bytes.Count(page, []byte{0}) < osPage
	}
	return !bytes.Equal(page, s.image.view[p*osPage:][:osPage])
}

// Measure finds out how many bytes of the image are changed now. Without the pagemap, it must assume all of them.
func (s *Space) Measure() uint64 {
	s.held = 0
	if !pagemap.works() || s.find(s.image.size, func(_, size int) { s.held += size / osPage }) != nil {
		s.held = len(s.image.blank)
	}
	return s.Written()
}

// Written returns how many bytes the last run changed.
func (s *Space) Written() uint64 { return uint64(s.held * osPage) }

// drop makes the system forget every page that was written.
func (s *Space) drop() error {
	if err := unix.Madvise(s.b[:s.usable], unix.MADV_DONTNEED); err != nil {
		return fmt.Errorf("give memory back: %w", err)
	}
	s.high = s.image.size
	s.copied = 0
	return nil
}

// putBack restores every page that was written since it was mapped, among the first high bytes. Pages of the
// image are copied, and pages after it are cleared. It returns the number of pages.
func (s *Space) putBack(high uint64) (written int, err error) {
	if s.mirror != nil && high == s.image.size {
		return s.putBackByMirror(), nil
	}
	err = s.find(high, func(at, size int) {
		for p := at / osPage; p < (at+size)/osPage; p++ {
			written++
			s.putPageBack(p)
		}
	})
	return written, err
}

func (s *Space) putPageBack(p int) {
	page := s.b[p*osPage:][:osPage]
	if s.image.isBlank(p) {
		clear(page)
	} else {
		copy(page, s.image.view[p*osPage:])
	}
}

// find calls found for the ranges of pages that were written since they were mapped, among the first high bytes.
func (s *Space) find(high uint64, found func(at, size int)) error {
	return pagemap.written(&s.search, uintptr(unsafe.Pointer(unsafe.SliceData(s.b))), int(high), found)
}
