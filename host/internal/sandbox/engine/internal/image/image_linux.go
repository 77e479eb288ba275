package image

import (
	"cmp"
	"errors"
	"fmt"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/guesthand/guesthand/host/internal/base/sysmem"
)

// memfd holds an image that instances map copy-on-write. So they share every page that none of them has written.
type memfd struct {
	image *Image
	fd    int
}

// writtenPages returns the parts of memory that were written since the system provided them. The rest holds zeros.
// Reading that would make the system provide its pages, which takes longer than everything else here.
func writtenPages(memory []byte) []span {
	var written []span
	base := uintptr(unsafe.Pointer(unsafe.SliceData(memory)))
	if base%uintptr(osPage) != 0 || !pagemap.works() || pagemap.written(&pageSearch{}, base, len(memory),
		func(at, size int) { written = append(written, span{at, size}) }) != nil {
		return allPages(memory)
	}
	return written
}

// Slow returns why restoring an image takes a slower way on this system, or nil.
func Slow() error { return pagemap.check() }

// share gives an outline its bytes, in a memfd. An error means that the system refuses one.
func (i *Image) share(memory []byte) error {
	return i.shareWith(func(f memfd) error { return f.write(memory, func(p int) bool { return !i.borrows(p) }) })
}

// shareWith is share with a function that writes the pages. It leaves holes for the blank pages, and for those of a base.
func (i *Image) shareWith(write func(memfd) error) error {
	fd, err := unix.MemfdCreate("guesthand", unix.MFD_CLOEXEC)
	if err != nil {
		return fmt.Errorf("memfd_create: %w", err)
	}
	f := memfd{i, fd}
	if err := f.fill(write); err != nil {
		return errors.Join(err, unix.Close(fd))
	}
	i.store = f
	return nil
}

// write copies the chosen pages of memory to the file, except for the blank ones.
func (f memfd) write(memory []byte, chosen func(page int) bool) error {
	blank := f.image.blank
	for p := 0; p < len(blank); p++ {
		first := p
		for p < len(blank) && !blank[p] && chosen(p) {
			p++
		}
		if p == first { // the page may lie behind the memory of a base
			continue
		}
		if err := f.writeAt(memory[first*osPage:p*osPage], first*osPage); err != nil {
			return err
		}
	}
	return nil
}

var errNoAddresses = errors.New("the limit on address space leaves no room")

func (f memfd) fill(write func(memfd) error) (err error) {
	if !sysmem.MayReserve(f.image.size) {
		return errNoAddresses
	}
	if err := unix.Ftruncate(f.fd, int64(f.image.size)); err != nil {
		return fmt.Errorf("size the image: %w", err)
	}
	if err := write(f); err != nil {
		return err
	}
	if f.image.view, err = unix.Mmap(f.fd, 0, int(f.image.size), unix.PROT_READ, unix.MAP_PRIVATE); err != nil {
		return fmt.Errorf("map the image: %w", err)
	}
	return nil
}

func (f memfd) newSpace() (Space, error) {
	i := f.image
	if !sysmem.MayReserve(i.maximum) {
		return nil, errNoAddresses
	}
	b, err := unix.Mmap(-1, 0, int(i.maximum), unix.PROT_NONE, unix.MAP_PRIVATE|unix.MAP_ANON|unix.MAP_NORESERVE)
	if err != nil {
		return nil, fmt.Errorf("reserve memory: %w", err)
	}
	s := &mapped{image: i, b: b, usable: i.size, high: i.size}
	// With huge pages, one written byte would mean restoring a whole huge page. Kernels without them return
	// EINVAL.
	_ = unix.Madvise(b, unix.MADV_NOHUGEPAGE)
	err = s.mapFile(f.fd, span{0, int(i.size)})
	if err == nil {
		err = f.mapBorrowed(s)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("map the image: %w", err), unix.Munmap(b))
	}
	return s, nil
}

func (f memfd) free() {
	// Both fail only for an address or a descriptor that is not valid.
	_ = unix.Munmap(f.image.view)
	_ = unix.Close(f.fd)
}

// mapped is a Space over a memfd. Only the pages that the system reports as written are restored.
type mapped struct {
	image  *Image
	b      []byte
	usable uint64 // the number of bytes that may be accessed
	high   uint64 // the largest size handed out since the last restore

	scattered bool // it maps pages from the base of its image

	search pageSearch
	held   int // pages that the last restore found written
	copied int // pages restored since the space was last entirely mapped from the image, or found steady
	// first is how many pages the first run after the last drop wrote, and former the same for the drop before.
	first, former int

	mirror  []byte // nil until the instance is busy; see mirror_linux.go
	runs    int    // since counted
	counted time.Time
}

// mapFile maps a part of a file over the same part of the space, copy-on-write.
func (s *mapped) mapFile(fd int, part span) error {
	_, err := unix.MmapPtr(fd, int64(part.at), unsafe.Pointer(unsafe.SliceData(s.b[part.at:])), uintptr(part.size),
		unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_FIXED)
	return err
}

// Bytes implements Space.
func (s *mapped) Bytes() []byte { return s.b[:s.usable] }

// Resize implements space.Space.
func (s *mapped) Resize(size uint64) []byte {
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
func (s *mapped) Free() {
	// Munmap fails only for an address that is not mapped.
	_ = unix.Munmap(s.b)
	if s.mirror != nil {
		_ = unix.Munmap(s.mirror)
	}
	if s.scattered {
		s.image.borrowed.forgetScattered()
	}
}

const (
	// manyPages is the number of restored pages after which the system drops all written pages, unless runs still
	// change them. Until then, a page that was written once is copied after every message.
	manyPages = 4096
	// fewRuns is for how many runs of the usual size a space keeps its pages anyway. A page fault costs as much as many
	// copies.
	fewRuns = 64
	// maxSteady is the most pages that a space keeps for longer than that.
	maxSteady = 1024
	// longTail is the size above which grown memory is dropped at once, instead of searched for written pages.
	longTail = 1 << 20
)

// Restore implements Space.
func (s *mapped) Restore() error {
	if !pagemap.works() {
		s.Measure()
		return s.drop()
	}
	if s.needsMirror() {
		return s.addMirror()
	}
	if s.high-s.image.size > longTail {
		if err := s.dropFrom(s.image.size); err != nil {
			return err
		}
	}
	maximum := max(manyPages, fewRuns*min(s.first, s.former)) // one large run does not count
	if s.copied+s.held >= maximum && s.steady() {
		s.copied = 0
	}
	n, err := s.putBack(s.high)
	if err != nil {
		return s.drop()
	}
	s.high = s.image.size
	s.held = n
	s.first = cmp.Or(s.first, min(n, manyPages))
	s.copied += n
	if s.copied >= maximum {
		return s.drop()
	}
	return nil
}

// steady reports whether the last run changed at least half of the written pages. The next run would probably
// write them again, and a page fault costs many times as much as a copy.
func (s *mapped) steady() bool {
	if s.held > maxSteady {
		return false
	}
	written, changed := 0, 0
	err := s.find(s.high, func(at, size int) {
		for p := at / osPage; p < (at+size)/osPage; p++ {
			written++
			if s.image.differs(s.b, p) {
				changed++
			}
		}
	})
	return err == nil && written <= maxSteady && 2*changed >= written
}

// Measure finds out how many bytes of the image are changed now. Without the pagemap, it must assume all of them.
func (s *mapped) Measure() uint64 {
	s.held = 0
	if !pagemap.works() || s.find(s.image.size, func(_, size int) { s.held += size / osPage }) != nil {
		s.held = len(s.image.blank)
	}
	return s.Written()
}

// Written implements Space.
func (s *mapped) Written() uint64 { return uint64(s.held * osPage) }

// drop makes the system forget every page that was written.
func (s *mapped) drop() error {
	s.copied = 0
	s.first, s.former = 0, s.first
	return s.dropFrom(0)
}

func (s *mapped) dropFrom(at uint64) error {
	if err := unix.Madvise(s.b[at:s.usable], unix.MADV_DONTNEED); err != nil {
		return fmt.Errorf("give memory back: %w", err)
	}
	s.high = s.image.size
	return nil
}

// putBack restores every page that was written since it was mapped, among the first high bytes. Pages of the
// image are copied, and pages after it are cleared. It returns the number of pages.
func (s *mapped) putBack(high uint64) (written int, err error) {
	if s.mirror != nil && high == s.image.size {
		return s.putBackByMirror(), nil
	}
	err = s.find(high, func(at, size int) {
		for p := at / osPage; p < (at+size)/osPage; p++ {
			written++
			s.image.putBack(s.b, p)
		}
	})
	return written, err
}

// find calls found for the ranges of pages that were written since they were mapped, among the first high bytes.
func (s *mapped) find(high uint64, found func(at, size int)) error {
	return pagemap.written(&s.search, uintptr(unsafe.Pointer(unsafe.SliceData(s.b))), int(high), found)
}
