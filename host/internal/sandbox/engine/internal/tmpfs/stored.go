package tmpfs

import (
	"io/fs"

	"github.com/guesthand/guesthand/host/internal/sandbox/folders"
)

// Stored is an FS without granted folders, in fields that gob can encode.
type Stored struct {
	Nodes   []storedNode // the root comes first
	Files   map[uint32]storedFile
	LastFD  uint32
	Serial  uint64
	Entries int
	Size    uint64
	Mask    fs.FileMode
	OwnMask bool
}

type storedNode struct {
	Name               string
	Inode, Place, Size uint64
	Opened             int
	Mode               fs.FileMode
	ReadOnly, IsDir    bool
	Accessed, Modified int64
	Children           []int
	Blocks             [][]byte // an empty one is a hole
}

type storedFile struct {
	Node           int
	Offset, Rights uint64
	Flags          uint16
	Lock           folders.Lock
}

// Store returns nil if f is nil. The result shares the files' content with f, which must not change any more.
func (f *FS) Store() *Stored {
	if f == nil {
		return nil
	}
	s := &Stored{Files: map[uint32]storedFile{}, LastFD: f.lastFD, Serial: f.serial, Entries: f.entries, Size: f.size,
		Mask: f.mask, OwnMask: f.ownMask}
	numbers := map[*node]int{}
	s.add(f.root, numbers)
	for fd, o := range f.files { // an open file may have been removed from its folder
		s.Files[fd] = storedFile{s.add(o.node, numbers), o.offset, o.rights, o.flags, o.lock}
	}
	return s
}

// add returns the number of a node, after it has added the node and its children if they are new.
func (s *Stored) add(n *node, numbers map[*node]int) int {
	if number, known := numbers[n]; known {
		return number
	}
	numbers[n] = len(s.Nodes)
	s.Nodes = append(s.Nodes, storedNode{})
	stored := storedNode{Name: n.name, Inode: n.inode, Place: n.place, Size: n.size, Opened: n.opened, Mode: n.mode,
		ReadOnly: n.readOnly, IsDir: n.isDir(), Accessed: n.accessed, Modified: n.modified, Blocks: make([][]byte, len(n.blocks))}
	for _, child := range n.inOrder {
		stored.Children = append(stored.Children, s.add(child, numbers))
	}
	for i, b := range n.blocks {
		if b != nil {
			stored.Blocks[i] = b[:]
		}
	}
	s.Nodes[numbers[n]] = stored
	return numbers[n]
}

// Restore returns an FS that New can copy, or nil if s is nil.
func (s *Stored) Restore() *FS {
	if s == nil {
		return nil
	}
	nodes := make([]node, len(s.Nodes))
	for i, stored := range s.Nodes {
		n := node{name: stored.Name, inode: stored.Inode, place: stored.Place, size: stored.Size, opened: stored.Opened, mode: stored.Mode,
			readOnly: stored.ReadOnly, accessed: stored.Accessed, modified: stored.Modified}
		for j, b := range stored.Blocks {
			n.blocks = append(n.blocks, nil)
			if len(b) > 0 {
				n.blocks[j] = (*block)(b)
			}
		}
		if stored.IsDir {
			n.byName = map[string]*node{}
		}
		nodes[i] = n
	}
	for i, stored := range s.Nodes {
		for _, number := range stored.Children {
			dir, child := &nodes[i], &nodes[number]
			child.parent = dir
			dir.byName[child.name] = child
			dir.inOrder = append(dir.inOrder, child)
		}
	}
	f := &FS{root: &nodes[0], files: map[uint32]*file{}, lastFD: s.LastFD, serial: s.Serial, entries: s.Entries, size: s.Size,
		mask: s.Mask, ownMask: s.OwnMask}
	f.root.parent = f.root
	for fd, o := range s.Files {
		f.files[fd] = &file{&nodes[o.Node], o.Offset, o.Rights, o.Flags, o.Lock}
	}
	return f
}
