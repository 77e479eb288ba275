// Package image keeps a copy of a memory, and restores other memories to it. On Linux they share the pages that they have
// not written. Elsewhere each is a whole copy.
package image

import (
	"bytes"
	"os"
	"slices"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/space"
)

var (
	// osPage is the size of the system's memory pages in bytes. It divides a WebAssembly page.
	osPage    = os.Getpagesize()
	blankPage = make([]byte, osPage)
)

// Image is the memory of a newly started instance.
type Image struct {
	store store
	size  uint64 // whole WebAssembly pages
	view  []byte // all of it, read-only; see page
	blank []bool // marks the system's pages that hold only zeros
	kept  int    // the number of pages that are not blank

	maximum  uint64 // the size to which an instance's memory may grow
	unshared error
	borrowed *borrowing // nil unless the image is a layer
}

// store holds the bytes of an image.
type store interface {
	newSpace() (Space, error)
	free()
}

// Space is the memory of one instance: the image, followed by room to grow.
type Space interface {
	space.Space
	// Bytes returns all of the space that may be accessed.
	Bytes() []byte
	// Restore returns the space to its first state: the image, followed by zeros. After an error it must not be used.
	Restore() error
	// Measure finds out how many bytes of the image the space holds as its own. Written returns that figure for the last run.
	Measure() uint64
	Written() uint64
	// Mirrored returns how many more bytes the space holds to find written pages.
	Mirrored() uint64
}

// New copies memory, whose size is whole pages. Instances made from it may grow to maximum bytes.
func New(memory []byte, maximum uint64) (*Image, error) {
	return newImage(memory, maximum, writtenPages)
}

// Derive is New for the memory of an instance that began with this image. It also copies the pages that the instance has not written,
// if this image has data there.
func (i *Image) Derive(memory []byte) (*Image, error) {
	return newImage(memory, i.maximum, func(memory []byte) []span {
		used := writtenPages(memory)
		for p, blank := range i.blank {
			if !blank {
				used = append(used, span{p * osPage, osPage})
			}
		}
		return used
	})
}

func newImage(memory []byte, maximum uint64, written func([]byte) []span) (*Image, error) {
	i := outline(memory, maximum, written(memory))
	if err := i.share(memory); err != nil {
		return newUnshared(memory, maximum, err)
	}
	return i, nil
}

// span is a range of whole pages.
type span struct{ at, size int }

func allPages(memory []byte) []span { return []span{{0, len(memory)}} }

func pageOf(memory []byte, p int) []byte { return memory[p*osPage:][:osPage] }

// outline returns an image without its bytes. It reads only the written parts of memory.
func outline(memory []byte, maximum uint64, written []span) *Image {
	size := uint64(len(memory))
	i := &Image{size: size, maximum: max(maximum, size), blank: slices.Repeat([]bool{true}, len(memory)/osPage)}
	for _, w := range written {
		for p := w.at / osPage; p < (w.at+w.size)/osPage; p++ {
			if i.blank[p] && !bytes.Equal(pageOf(memory, p), blankPage) {
				i.blank[p] = false
				i.kept++
			}
		}
	}
	return i
}

// NewSpace returns a space that holds the image, for one instance.
func (i *Image) NewSpace() (Space, error) { return i.store.newSpace() }

// Free releases the image. No instance made from it may be left.
func (i *Image) Free() { i.store.free() }

// Unshared says why each instance is a whole copy of the image. It is nil if they share it.
func (i *Image) Unshared() error { return i.unshared }

// Cost returns the memory that an image takes, in bytes. Its blank pages take none, nor do the pages that it leaves to a base.
func (i *Image) Cost() uint64 {
	pages := i.kept
	if b := i.borrowed; b != nil && !b.copied.Load() {
		pages -= b.saved
	}
	return uint64(pages) * uint64(osPage)
}

// Size returns the size of the memory, in bytes.
func (i *Image) Size() uint64 { return i.size }

// Same reports whether memory equals the image. It skips blank pages, because reading them would allocate them.
func (i *Image) Same(memory []byte) bool {
	for p, blank := range i.blank {
		if !blank && i.differs(memory, p) {
			return false
		}
	}
	return len(memory) == len(i.view)
}

// isBlank reports whether a page begins as zeros, like all pages after the image.
func (i *Image) isBlank(p int) bool { return p >= len(i.blank) || i.blank[p] }

// page returns a page of the image that is not blank.
func (i *Image) page(p int) []byte {
	if i.borrows(p) {
		return i.borrowed.base.page(p)
	}
	return pageOf(i.view, p)
}

// differs reports whether a page of memory is not as it began.
func (i *Image) differs(memory []byte, p int) bool {
	if i.isBlank(p) {
		return !bytes.Equal(pageOf(memory, p), blankPage)
	}
	return !bytes.Equal(pageOf(memory, p), i.page(p))
}

func (i *Image) putBack(memory []byte, p int) {
	if i.isBlank(p) {
		clear(pageOf(memory, p))
	} else {
		copy(pageOf(memory, p), i.page(p))
	}
}
