// Package tmpfs is a guest's /tmp. It lives in the host's memory, and never touches a real file. Paths in granted
// folders go to package folders instead (mount.go).
//
// tmpfs.go has the tree, file.go the open files, wasi.go the functions that guests import, and control.go the permissions
// and locks. In /tmp, all follows from the guest's own calls and clock, so a run that is repeated finds
// the same names, order and descriptors.
package tmpfs

import (
	"cmp"
	"io/fs"
	"slices"
	"strconv"
	"strings"

	"github.com/guesthand/guesthand/host/internal/base/holding"
	"github.com/guesthand/guesthand/host/internal/sandbox/folders"
)

// Errno is an error number of WASI preview 1. 0 is success.
type Errno uint32

func (e Errno) Error() string { return "WASI error " + strconv.Itoa(int(e)) }

func (e Errno) err() error {
	if e == 0 {
		return nil
	}
	return e
}

const (
	errAcces       Errno = 2
	errAgain       Errno = 6
	errBadf        Errno = 8
	errExist       Errno = 20
	errFault       Errno = 21
	errFbig        Errno = 22
	errInval       Errno = 28
	errIO          Errno = 29
	errIsdir       Errno = 31
	errLoop        Errno = 32
	errMfile       Errno = 33
	errNametoolong Errno = 37
	errNoent       Errno = 44
	errNolck       Errno = 46
	errNospc       Errno = 51
	errNotdir      Errno = 54
	errNotempty    Errno = 55
	errNotsup      Errno = 58
	errPerm        Errno = 63
	errRofs        Errno = 69
	errXdev        Errno = 75
)

const (
	// maxEntries is how many files and folders there may be.
	maxEntries = 10_000
	maxOpen    = 1024
	maxPath    = 4096
	maxName    = 255
	// entryCost is what a file or folder counts beside its content, in bytes.
	entryCost = 512
)

// Owner is the run that uses the files.
type Owner interface {
	// Hold sets how many bytes the files take of the guest's memory. It reports whether they fit.
	Hold(total uint64) bool
	// Refused learns why an operation has failed. answer is a part of the text that guests show for the error.
	Refused(answer, why string)
	// Now returns the guest's time, in Unix nanoseconds.
	Now() int64
}

// FS is a root that cannot be changed, with the folder tmp in it. One goroutine uses it at a time.
type FS struct {
	owner   Owner
	root    *node
	files   map[uint32]*file
	lastFD  uint32
	serial  uint64
	entries int
	size    uint64
	disk    *folders.Disk // nil without granted folders

	refusedOpen, refusedEntry bool // maxOpen or maxEntries was met since the last AppendHoldings

	mask     fs.FileMode  // the umask
	ownMask  bool         // the guest has set the umask
	nextMode *fs.FileMode // the mode that the guest has named for its next path_open or path_create_directory, or nil
}

// node is a file or a folder. It has one name, because links do not exist.
type node struct {
	name   string
	parent *node // nil after its removal
	inode  uint64
	place  uint64 // its order in its folder
	opened int
	mode   fs.FileMode

	readOnly bool // a folder outside /tmp
	pinned   bool // on the way to a granted folder

	accessed, modified int64

	byName  map[string]*node // nil for a file
	inOrder []*node

	size   uint64
	blocks []*block
	shared bool // the blocks belong to the FS that this one is a copy of
}

func (n *node) isDir() bool { return n.byName != nil }

// New returns a copy of from, with its open files, or an empty /tmp if from is nil. from must not change any more. New
// descriptors follow after lastFD, so that a guest cannot reach a file by a number that it has kept from another message.
func New(owner Owner, from *FS, lastFD uint32) *FS {
	f := &FS{owner: owner, files: map[uint32]*file{}, lastFD: lastFD, mask: usualMask}
	if from == nil {
		f.root = &node{inode: 1, byName: map[string]*node{}, readOnly: true, mode: fixedMode}
		f.root.parent = f.root
		f.serial = 2
		f.attach(f.root, "tmp", &node{inode: 2, byName: map[string]*node{}, mode: fs.ModeSticky | folderMode})
		return f
	}
	f.lastFD = cmp.Or(lastFD, from.lastFD)
	f.serial, f.entries, f.size = from.serial, from.entries, from.size
	f.mask = from.mask
	f.ownMask = from.ownMask
	made := copies{}
	f.root = made.of(from.root)
	for fd, original := range from.files {
		o := *original
		o.node = made.of(o.node)
		f.files[fd] = &o
	}
	return f
}

type copies map[*node]*node

func (made copies) of(original *node) *node {
	if original == nil || made[original] != nil {
		return made[original]
	}
	n := *original
	made[original] = &n
	n.parent, n.shared = made.of(n.parent), true
	if n.isDir() {
		n.byName, n.inOrder = map[string]*node{}, nil
		for _, child := range original.inOrder {
			n.byName[child.name] = made.of(child)
			n.inOrder = append(n.inOrder, made[child])
		}
	}
	return &n
}

// Leave ends the owner's use of f, and returns the last descriptor that it got.
func (f *FS) Leave() (lastFD uint32) {
	f.owner = nil
	return f.lastFD
}

// Size returns what the files count, in bytes. f may be nil.
func (f *FS) Size() uint64 {
	if f == nil {
		return 0
	}
	return f.size
}

// AppendHoldings is capability.Keeper's method. f may be nil.
func (f *FS) AppendHoldings(all []holding.Holding) []holding.Holding {
	if f == nil {
		return all
	}
	all = append(all,
		holding.Holding{Name: "open files", Used: uint64(len(f.files)), Limit: maxOpen, Refused: f.refusedOpen},
		holding.Holding{Name: "files and folders in /tmp", Used: uint64(f.entries), Limit: maxEntries, Refused: f.refusedEntry})
	f.refusedOpen = false
	f.refusedEntry = false
	return all
}

func (f *FS) grow(by uint64) Errno {
	if !f.owner.Hold(f.size + by) {
		return f.full("the files in /tmp count against the handler's limit; remove some, or raise memory")
	}
	f.size += by
	return 0
}

func (f *FS) shrink(by uint64) {
	f.size -= by
	f.owner.Hold(f.size) // less always fits
}

// NoSpace is the answer that Owner.Refused gets at a limit. Languages differ in the case of its first letter.
const NoSpace = "o space left"

func (f *FS) full(why string) Errno {
	f.owner.Refused(NoSpace, why)
	return errNospc
}

const readOnlyAnswer = "ead-only file system"

func (f *FS) readOnly() Errno {
	f.owner.Refused(readOnlyAnswer, "a handler can write only in /tmp and in folders.write")
	return errRofs
}

// spot is where a path leads.
type spot struct {
	dir     *node
	name    string
	node    *node // nil if nothing has the name
	onlyDir bool  // the path ends with a slash
}

// walk follows a path. Only its last name may be missing.
func (f *FS) walk(from *node, path string) (s spot, e Errno) {
	if path == "" {
		return s, errNoent
	}
	if path[0] == '/' {
		from = f.root
	}
	s = spot{dir: from, name: ".", node: from, onlyDir: strings.HasSuffix(path, "/")}
	for name := range strings.SplitSeq(path, "/") {
		switch {
		case name == "":
			continue
		case s.node == nil:
			return s, errNoent
		case !s.node.isDir():
			return s, errNotdir
		case s.node.parent == nil:
			return s, errNoent
		case len(name) > maxName:
			return s, errNametoolong
		case strings.Contains(name, "\x00"):
			return s, errInval
		}
		s.dir, s.name = s.node, name
		if name == ".." {
			s.node = s.dir.parent
		} else if name != "." {
			s.node = s.dir.byName[name]
		}
	}
	if s.onlyDir && s.node != nil && !s.node.isDir() {
		return s, errNotdir
	}
	return s, 0
}

func (f *FS) create(s spot, dir bool) (*node, Errno) {
	switch {
	case s.node != nil:
		return nil, errExist
	case s.dir.readOnly:
		return nil, f.readOnly()
	case s.onlyDir && !dir:
		return nil, errIsdir
	case f.entries >= maxEntries:
		f.refusedEntry = true
		return nil, f.full("/tmp holds at most 10,000 files and folders")
	}
	if e := f.grow(entryCost); e != 0 {
		return nil, e
	}
	f.entries++
	now := f.owner.Now()
	n := &node{accessed: now, modified: now, mode: f.creation(dir).Result()}
	if dir {
		n.byName = map[string]*node{}
	}
	f.attach(s.dir, s.name, n)
	n.inode, s.dir.modified = n.place, now
	return n, 0
}

func (f *FS) attach(dir *node, name string, n *node) {
	f.serial++
	n.name = strings.Clone(name) // without the rest of its path
	n.parent, n.place = dir, f.serial
	dir.byName[n.name] = n
	dir.inOrder = append(dir.inOrder, n)
}

func (f *FS) detach(n *node) {
	dir := n.parent
	i := dir.index(n.place)
	dir.inOrder = slices.Delete(dir.inOrder, i, i+1)
	delete(dir.byName, n.name)
	if len(dir.inOrder) < cap(dir.inOrder)/4 { // neither shrinks by itself, and their memory is no longer counted
		dir.inOrder = append([]*node(nil), dir.inOrder...)
		dir.byName = make(map[string]*node, len(dir.inOrder))
		for _, child := range dir.inOrder {
			dir.byName[child.name] = child
		}
	}
	dir.modified = f.owner.Now()
	n.parent = nil
}

// index returns where the entries begin that have this place or a later one.
func (n *node) index(place uint64) int {
	i, _ := slices.BinarySearchFunc(n.inOrder, place, func(c *node, p uint64) int { return cmp.Compare(c.place, p) })
	return i
}

// release frees a node that has no name and is not open.
func (f *FS) release(n *node) {
	if n.parent == nil && n.opened == 0 {
		f.entries--
		f.shrink(entryCost + uint64(len(n.blocks))*blockSize)
	}
}

// movable checks that there is an entry which may lose its name.
func (f *FS) movable(s spot) Errno {
	switch {
	case s.node == nil:
		return errNoent
	case s.node.parent == f.root || s.node.pinned:
		return f.readOnly()
	case s.name == "." || s.name == "..":
		return errInval
	}
	return 0
}

func (f *FS) remove(s spot, dir bool) Errno {
	switch e := f.movable(s); {
	case e != 0:
		return e
	case dir && !s.node.isDir():
		return errNotdir
	case !dir && s.node.isDir():
		return errIsdir
	case len(s.node.inOrder) > 0:
		return errNotempty
	}
	f.detach(s.node)
	f.release(s.node)
	return 0
}

func (f *FS) rename(from, to spot) Errno {
	switch e := f.movable(from); {
	case e != 0 || from.node == to.node:
		return e
	case to.dir.readOnly:
		return f.readOnly()
	case to.onlyDir && !from.node.isDir():
		return errNotdir
	}
	for above := to.dir; above != f.root; above = above.parent {
		if above == from.node {
			return errInval
		}
	}
	if to.node != nil {
		if e := f.remove(to, from.node.isDir()); e != 0 {
			return e
		}
	}
	f.detach(from.node)
	f.attach(to.dir, to.name, from.node)
	to.dir.modified = from.dir.modified
	return 0
}
