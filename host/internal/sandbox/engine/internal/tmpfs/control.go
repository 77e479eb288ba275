package tmpfs

import (
	"io/fs"
	"math"
	"strconv"
	"strings"
	"syscall"

	"github.com/guesthand/guesthand/host/internal/sandbox/folders"
)

// This file has what WASI lacks: permissions and locks. Guests reach it with the call "file", which abi/ABI.md describes.
// /tmp keeps permissions but does not enforce them, because only one guest uses it.

// Modes as guests write them.
const (
	stickyBit  = 0o1000
	setIDBits  = 0o6000
	fileMode   = 0o666 // of a new file, unless the guest names another mode
	folderMode = 0o777
	usualMask  = 0o022
)

// fixedMode is the mode of the folders that a guest has not made.
const fixedMode fs.FileMode = 0o755

// unsharedLock is the result of a lock that keeps out fewer programs than its caller may expect.
const unsharedLock = 1

func modeOf(bits int64) fs.FileMode {
	if bits&stickyBit != 0 {
		return fs.FileMode(bits).Perm() | fs.ModeSticky
	}
	return fs.FileMode(bits).Perm()
}

func bitsOf(mode fs.FileMode) int32 {
	if mode&fs.ModeSticky != 0 {
		return int32(mode.Perm()) | stickyBit
	}
	return int32(mode.Perm())
}

// Umask returns the umask that the guest has set, or nil.
func (f *FS) Umask() *fs.FileMode {
	if !f.ownMask {
		return nil
	}
	return new(f.mask)
}

// SetUmask sets the umask, as the guest can.
func (f *FS) SetUmask(mask fs.FileMode) {
	f.mask = mask
	f.ownMask = true
}

// creation returns the permissions for what the current call makes.
func (f *FS) creation(dir bool) folders.Creation {
	c := folders.Creation{Mode: fileMode, Mask: f.mask}
	if f.nextMode != nil {
		c.Mode = *f.nextMode
	} else if dir {
		c.Mode = folderMode
	}
	return c
}

// subject is the file of an operation. One of node, place and opened is set.
type subject struct {
	node   *node
	file   *file // with node, if the guest has named a descriptor
	place  *folders.Place
	opened *folders.File
}

// operations has the operations of Control. Each gets as many numbers as it states.
var operations = map[string]struct {
	numbers int
	onFile  bool
	do      func(f *FS, s subject, n []int64) (int32, error)
}{
	"create": {1, false, (*FS).setNextMode},
	"umask":  {1, false, (*FS).setMask},
	"mode":   {1, true, (*FS).mode},
	"chmod":  {1, true, (*FS).chmod},
	"flock":  {1, true, (*FS).flock},
	"lock":   {3, true, (*FS).lockRange},
	"test":   {3, true, (*FS).testRange},
}

// Control carries out a request such as "chmod 384". Its file is the path, which begins at the descriptor unless it is
// absolute. Without a path, the file is the descriptor itself.
func (f *FS) Control(request, path []byte, fd uint32) (int32, Errno) {
	const maxRequest = 64
	if len(path) > maxPath {
		return 0, errNametoolong
	}
	if len(request) > maxRequest {
		return 0, errInval
	}
	words := strings.Split(string(request), " ")
	op, known := operations[words[0]]
	if !known || len(words) != 1+op.numbers {
		return 0, errInval
	}
	numbers := make([]int64, op.numbers)
	for i, word := range words[1:] {
		var err error
		if numbers[i], err = strconv.ParseInt(word, 10, 64); err != nil {
			return 0, errInval
		}
	}
	var s subject
	if op.onFile {
		var e Errno
		if s, e = f.subject(string(path), fd); e != 0 {
			return 0, e
		}
	}
	if s.place != nil || s.opened != nil {
		f.owner.(DiskOwner).UsesDisk()
	}
	result, err := op.do(f, s, numbers)
	return result, f.errnoOf(err)
}

func (f *FS) subject(path string, fd uint32) (subject, Errno) {
	if path == "" {
		if o := f.files[fd]; o != nil {
			return subject{node: o.node, file: o}, 0
		}
		if o := f.diskFile(uint64(fd)); o != nil {
			return subject{opened: o}, 0
		}
		return subject{}, errBadf
	}
	if path[0] == '/' {
		fd = Preopened
	}
	c := call{FS: f, args: []uint64{uint64(fd)}}
	if f.disk != nil {
		if p, ok := f.disk.Find(c.absolute(0, path)); ok {
			return subject{place: &p}, 0
		}
	}
	from, e := c.folder(0)
	if e != 0 {
		return subject{}, e
	}
	s, e := f.walk(from, path)
	if e == 0 && s.node == nil {
		e = errNoent
	}
	return subject{node: s.node}, e
}

func (f *FS) setNextMode(_ subject, n []int64) (int32, error) {
	f.nextMode = nil
	if n[0] >= 0 {
		f.nextMode = new(modeOf(n[0]))
	}
	return 0, nil
}

func (f *FS) setMask(_ subject, n []int64) (int32, error) {
	old := f.mask
	f.SetUmask(modeOf(n[0]).Perm())
	return bitsOf(old), nil
}

func (f *FS) mode(s subject, n []int64) (int32, error) {
	var info fs.FileInfo
	var err error
	switch {
	case s.node != nil:
		return bitsOf(s.node.mode), nil
	case s.opened != nil:
		info, err = s.opened.Stat()
	default:
		info, err = f.disk.Stat(*s.place, n[0] != 0)
	}
	if err != nil {
		return 0, err
	}
	return bitsOf(info.Mode()), nil
}

func (f *FS) chmod(s subject, n []int64) (int32, error) {
	mode := modeOf(n[0])
	switch {
	case n[0]&setIDBits != 0:
		return 0, &folders.RefusedError{Errno: syscall.EPERM, Why: "a handler cannot set the bits setuid and setgid"}
	case s.opened != nil:
		return 0, s.opened.Chmod(mode)
	case s.place != nil:
		return 0, f.disk.Chmod(*s.place, mode)
	case s.node.readOnly:
		return 0, f.readOnly()
	}
	s.node.mode = mode
	return 0, nil
}

// lockOf checks the arguments of an operation on locks.
func lockOf(s subject, n []int64) (kind folders.Lock, r folders.Range, err error) {
	if len(n) > 1 {
		r = folders.Range{Start: n[1], Length: n[2]}
	}
	switch {
	case s.file == nil && s.opened == nil:
		return kind, r, errBadf
	case n[0] < 0 || n[0] > int64(folders.Exclusive), r.Start < 0, r.Length < 0, r.Length > math.MaxInt64-r.Start:
		return kind, r, errInval
	}
	return folders.Lock(n[0]), r, nil
}

func (f *FS) flock(s subject, n []int64) (int32, error) {
	kind, _, err := lockOf(s, n)
	if err != nil {
		return 0, err
	}
	if s.opened != nil {
		return 0, s.opened.Flock(kind)
	}
	s.file.lock = folders.Unlocked
	for _, other := range f.files {
		if other.node == s.node && min(kind, other.lock) != folders.Unlocked && max(kind, other.lock) == folders.Exclusive {
			return 0, errAgain
		}
	}
	s.file.lock = kind
	return f.reach(s.node, kind), nil
}

// lockRange has nothing to do in /tmp, because the ranges of one process never conflict.
func (f *FS) lockRange(s subject, n []int64) (int32, error) {
	kind, r, err := lockOf(s, n)
	if err != nil {
		return 0, err
	}
	if s.opened != nil {
		return 0, s.opened.LockRange(kind, r)
	}
	return f.reach(s.node, kind), nil
}

func (f *FS) testRange(s subject, n []int64) (int32, error) {
	kind, r, err := lockOf(s, n)
	if err == nil && kind == folders.Unlocked {
		err = errInval
	}
	if err != nil || s.opened == nil {
		return 0, err
	}
	other, err := s.opened.Conflict(kind, r)
	return int32(other), err
}

// reach returns the result of a lock in /tmp. On a real machine, other programs would share the file, unless it is a private
// temporary file or lies in a private temporary folder.
func (f *FS) reach(n *node, kind folders.Lock) int32 {
	for n.parent != nil && n.parent.parent != f.root {
		n = n.parent
	}
	if kind == folders.Unlocked || n.parent == nil || n.mode&0o077 == 0 {
		return 0
	}
	return unsharedLock
}
