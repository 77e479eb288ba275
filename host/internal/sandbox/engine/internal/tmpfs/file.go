package tmpfs

import (
	"math"

	"github.com/guesthand/guesthand/host/internal/sandbox/folders"
)

const (
	// Preopened is the descriptor of the root, as the start of a path. C libraries expect this number. In all other
	// functions it is the id of the guest's first call.
	Preopened = 3
	// FirstFD is the lowest descriptor of an open file. The ids of calls stay below it.
	FirstFD = 1 << 30

	// A file grows by blocks, so that it is never copied and takes what is counted for it.
	blockSize = 4096
	maxSize   = 1 << 32
)

type block [blockSize]byte

// IsFile reports whether a descriptor is in the range of files.
func IsFile(fd uint32) bool { return fd >= FirstFD }

// file is an open file or folder.
type file struct {
	*node
	offset uint64
	rights uint64
	flags  uint16
	lock   folders.Lock
}

// Flags and rights of WASI.
const (
	openCreate    = 1
	openDirectory = 2
	openExclusive = 4
	openTruncate  = 8
	flagAppend    = 1
	flagsSync     = 2 | 16
	followLinks   = 1
	rightRead     = 1 << 1
	rightWrite    = 1 << 6
	allRights     = 1<<30 - 1
)

func (f *FS) open(s spot, how uint32, rights uint64, flags uint16) (fd uint32, e Errno) {
	n := s.node
	switch create := how&openCreate != 0; {
	case len(f.files) >= maxOpen:
		e = errMfile
		f.refusedOpen = true
	case create && how&openDirectory != 0:
		e = errInval
	case create && (n == nil || how&openExclusive != 0):
		n, e = f.create(s, false)
	case n == nil:
		e = errNoent
	case !n.isDir() && how&openDirectory != 0:
		e = errNotdir
	case n.isDir() && (create || how&openTruncate != 0 || rights&rightWrite != 0):
		e = errIsdir
	case how&openTruncate != 0:
		e = f.resize(n, 0)
	}
	if e != 0 {
		return 0, e
	}
	fd = f.nextFD()
	n.opened++
	f.files[fd] = &file{node: n, rights: rights, flags: flags}
	return fd, 0
}

func (f *FS) nextFD() uint32 {
	for {
		f.lastFD = max((f.lastFD+1)&math.MaxInt32, FirstFD)
		if f.files[f.lastFD] == nil && f.diskFile(uint64(f.lastFD)) == nil {
			return f.lastFD
		}
	}
}

func (f *FS) close(fd uint32) {
	n := f.files[fd].node
	delete(f.files, fd)
	n.opened--
	f.release(n)
}

// resize prepares a file for a change, and sets its size. A block that was never written is nil, but counts.
func (f *FS) resize(n *node, size uint64) Errno {
	if size > maxSize {
		return errFbig
	}
	has, needs := len(n.blocks), int((size+blockSize-1)/blockSize)
	if needs > has {
		if e := f.grow(uint64(needs-has) * blockSize); e != 0 {
			return e
		}
	} else if needs < has {
		f.shrink(uint64(has-needs) * blockSize)
		n.blocks = append([]*block(nil), n.blocks[:needs]...)
	}
	n.own()
	n.blocks = append(n.blocks, make([]*block, needs-len(n.blocks))...)
	if rest := size % blockSize; size < n.size && rest > 0 && n.blocks[needs-1] != nil {
		clear(n.blocks[needs-1][rest:])
	}
	n.size, n.modified = size, f.owner.Now()
	return 0
}

// own copies the blocks that other messages also see.
func (n *node) own() {
	if !n.shared {
		return
	}
	blocks := make([]*block, len(n.blocks))
	for i, b := range n.blocks {
		if b != nil {
			blocks[i] = new(*b)
		}
	}
	n.blocks, n.shared = blocks, false
}

func (n *node) readAt(b []byte, at uint64) int {
	b = b[:min(uint64(len(b)), n.size-min(at, n.size))]
	for rest := b; len(rest) > 0; {
		part := rest[:min(len(rest), int(blockSize-at%blockSize))]
		if from := n.blocks[at/blockSize]; from != nil {
			copy(part, from[at%blockSize:])
		} else {
			clear(part)
		}
		rest, at = rest[len(part):], at+uint64(len(part))
	}
	return len(b)
}

// writeAt writes all of b or nothing.
func (f *FS) writeAt(n *node, b []byte, at uint64) Errno {
	if len(b) == 0 {
		return 0
	}
	if e := f.resize(n, max(n.size, min(at, maxSize)+uint64(len(b)))); e != 0 {
		return e
	}
	for len(b) > 0 {
		i := at / blockSize
		if n.blocks[i] == nil {
			n.blocks[i] = new(block)
		}
		done := copy(n.blocks[i][at%blockSize:], b)
		b, at = b[done:], at+uint64(done)
	}
	return 0
}
