package image

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
)

// pagemap is the system's description of this process's pages. It shows whether a page is a private copy, made
// at the first write, or still the page of the mapped file. Linux 6.7 and later can search for private copies.
// With older versions, the entry of each page is read.
var pagemap pagemapFile

type pagemapFile struct {
	once  sync.Once
	fd    int
	scans bool  // the system can search for pages
	err   error // why the pagemap cannot be used
}

// pageSearch holds the buffers of a search, which are used again.
type pageSearch struct {
	entries []byte
	scan    scanArg
	regions []scanRegion
}

// works reports whether the pagemap exists and is correct. It is tested once.
func (p *pagemapFile) works() bool { return p.check() == nil }

func (p *pagemapFile) check() error {
	p.once.Do(func() {
		p.fd, p.err = unix.Open("/proc/self/pagemap", unix.O_RDONLY|unix.O_CLOEXEC, 0)
		if p.err != nil {
			p.err = fmt.Errorf("open /proc/self/pagemap: %w", p.err)
			return
		}
		p.scans = true
		p.err = p.try()
		if p.err != nil {
			p.scans = false
			p.err = p.try()
		}
	})
	return p.err
}

// written finds the pages that were written since they were mapped, among the size bytes at base. It calls
// found for each range of whole pages.
func (p *pagemapFile) written(s *pageSearch, base uintptr, size int, found func(at, size int)) error {
	if p.scans {
		return p.scan(s, base, size, found)
	}
	return p.read(s, base, size, found)
}

// Bits of a pagemap entry.
const (
	pagePresent = 1 << 63
	pageSwapped = 1 << 62
	pageOfFile  = 1 << 61
)

// pagesAtOnce is the number of pages that one read of the pagemap covers.
const pagesAtOnce = 1024

func (p *pagemapFile) read(s *pageSearch, base uintptr, size int, found func(at, size int)) error {
	pages := size / osPage
	need := 8 * min(pages, pagesAtOnce)
	if len(s.entries) < need {
		s.entries = make([]byte, need)
	}
	for first := 0; first < pages; first += pagesAtOnce {
		entries := s.entries[:8*min(pages-first, pagesAtOnce)]
		n, err := unix.Pread(p.fd, entries, int64(base/uintptr(osPage)+uintptr(first))*8)
		if err == nil && n != len(entries) {
			err = errors.New("it ends early")
		}
		if err != nil {
			return fmt.Errorf("read the pagemap: %w", err)
		}
		for n := 0; n < len(entries); n += 8 {
			e := binary.LittleEndian.Uint64(entries[n:])
			if e&(pagePresent|pageSwapped) != 0 && e&pageOfFile == 0 {
				found((first+n/8)*osPage, osPage)
			}
		}
	}
	return nil
}

// scanArg and scanRegion are the kernel's struct pm_scan_arg and struct page_region.
type scanArg struct {
	size, flags, start, end, walkEnd, regions, regionsLen, maxPages uint64

	inverted, mask, anyOf, report uint64
}

type scanRegion struct{ start, end, categories uint64 }

// The ioctl PAGEMAP_SCAN and its categories, from linux/fs.h.
const (
	pagemapScan  = 0xc0606610
	scanOfFile   = 1 << 2
	scanPresent  = 1 << 3
	scanSwapped  = 1 << 4
	scanZeroPage = 1 << 5 // read but never written
)

func (p *pagemapFile) scan(s *pageSearch, base uintptr, size int, found func(at, size int)) error {
	if s.regions == nil {
		s.regions = make([]scanRegion, 64)
	}
	end := uint64(base) + uint64(size)
	for start := uint64(base); start < end; start = s.scan.walkEnd {
		s.scan = scanArg{
			size: uint64(unsafe.Sizeof(scanArg{})), start: start, end: end,
			regions: uint64(uintptr(unsafe.Pointer(unsafe.SliceData(s.regions)))), regionsLen: uint64(len(s.regions)),
			inverted: scanOfFile | scanZeroPage, mask: scanOfFile | scanZeroPage,
			anyOf: scanPresent | scanSwapped, report: scanOfFile,
		}
		// It waits no longer than a page fault does, so the scheduler need not know.
		n, _, e := unix.RawSyscall(unix.SYS_IOCTL, uintptr(p.fd), pagemapScan, uintptr(unsafe.Pointer(&s.scan)))
		if e != 0 {
			return fmt.Errorf("scan the pagemap: %w", e)
		}
		if int(n) > len(s.regions) || s.scan.walkEnd <= start {
			return errors.New("scan the pagemap: it does not go on")
		}
		for _, r := range s.regions[:n] {
			found(int(r.start-uint64(base)), int(r.end-r.start))
		}
	}
	return nil
}

// try writes to a small image of its own, checks that the pagemap shows exactly the written pages, restores
// them, and compares the result with the image.
func (p *pagemapFile) try() error {
	const pages = 8
	memory := make([]byte, pages*osPage)
	for n := range memory {
		memory[n] = byte(n/osPage + 1)
	}
	clear(memory[2*osPage : 3*osPage])
	i := outline(memory, uint64(len(memory)+2*osPage), allPages(memory))
	if err := i.share(memory); err != nil {
		return err
	}
	defer i.Free()
	made, err := i.NewSpace()
	if err != nil {
		return err
	}
	s := made.(*mapped)
	defer s.Free()
	b := s.Resize(uint64(len(memory) + 2*osPage))
	if b == nil {
		return errors.New("memory behind the image cannot be used")
	}
	read := b[1*osPage] // a page that is only read stays a page of the image
	for _, n := range []int{0, 2, pages - 1, pages} {
		b[n*osPage+1] = 0xff
	}
	switch n, err := s.putBack(uint64(len(b))); {
	case err != nil:
		return err
	case n != 4 || read != memory[1*osPage]:
		return fmt.Errorf("the pagemap shows %d written pages of 4", n)
	case !bytes.Equal(b[:len(memory)], memory) || !bytes.Equal(b[len(memory):], make([]byte, 2*osPage)):
		return errors.New("memory that was put back differs from the image")
	}
	return nil
}
