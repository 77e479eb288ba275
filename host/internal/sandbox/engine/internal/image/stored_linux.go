package image

import (
	"errors"
	"fmt"
	"io"

	"golang.org/x/sys/unix"
)

// readBuffer is small enough to stay in the processor's cache.
const readBuffer = 128 << 10

// Read makes an image from the results of Layout and WriteTo. The pages are copied, so the image does not depend on a file.
// Instances may grow to maximum bytes. base is nil unless the image was a layer. It must have the same content as the base of that
// layer, and must outlive the result.
func Read(l Layout, pages io.Reader, maximum uint64, base *Image, account Account) (*Image, error) {
	i := &Image{size: l.Size, maximum: maximum, blank: l.Blank}
	if l.Size == 0 || l.Size > maximum || uint64(len(l.Blank))*uint64(osPage) != l.Size {
		return nil, errors.New("the image's size does not fit")
	}
	for _, blank := range i.blank {
		if !blank {
			i.kept++
		}
	}
	if err := i.borrow(l.Borrowed, base, account); err != nil {
		return nil, err
	}
	err := i.shareWith(func(f memfd) error {
		buffer := make([]byte, readBuffer)
		for _, run := range i.own() {
			for at, end := run.at, run.at+run.size; at < end; at += readBuffer {
				part := buffer[:min(readBuffer, end-at)]
				if _, err := io.ReadFull(pages, part); err != nil {
					return err
				}
				if err := f.writeAt(part, at); err != nil {
					return err
				}
			}
		}
		return nil
	})
	return i, err
}

func (i *Image) borrow(runs [][2]int, base *Image, account Account) error {
	if len(runs) == 0 {
		return nil
	}
	if base == nil || base.unshared != nil || base.size > i.size {
		return errors.New("the image needs another base")
	}
	i.borrowed = &borrowing{base: base, has: make([]bool, len(base.blank)), account: account}
	for _, run := range runs {
		if run[0] < 0 || run[0] >= run[1] || run[1] > len(base.blank) {
			return errors.New("the image borrows pages that its base does not have")
		}
		i.borrowed.add(run[0], run[1])
	}
	return nil
}

func (f memfd) writeAt(b []byte, at int) error {
	for len(b) > 0 {
		n, err := unix.Pwrite(f.fd, b, int64(at))
		if err != nil {
			return fmt.Errorf("write the image: %w", err)
		}
		b, at = b[n:], at+n
	}
	return nil
}
