package tmpfs

import (
	"errors"
	"io"
	"io/fs"
	"path"
	"strings"
	"syscall"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/syserr"
	"github.com/guesthand/guesthand/host/internal/sandbox/folders"
)

// DiskOwner is an Owner whose handler has granted folders.
type DiskOwner interface {
	// UsesDisk comes before each use of a folder. It may end the run.
	UsesDisk()
	// Denied follows Refused if the grant lacks something.
	Denied(why string)
}

// Mount adds granted folders to the tree. The owner must be a DiskOwner.
func (f *FS) Mount(d *folders.Disk) {
	f.disk = d
	if !f.ownMask {
		f.mask = folders.SystemMask
	}
	for _, folder := range d.Folders {
		dir := f.root
		for name := range strings.SplitSeq(folder.Guest[1:], "/") {
			if dir.byName[name] == nil {
				f.attach(dir, name, &node{inode: f.serial + 1, byName: map[string]*node{}, readOnly: dir.readOnly, mode: fixedMode})
			}
			dir = dir.byName[name]
			dir.pinned = true
		}
	}
}

// Disk returns what Mount was given, or nil. f may be nil.
func (f *FS) Disk() *folders.Disk {
	if f == nil {
		return nil
	}
	return f.disk
}

func (f *FS) diskFile(fd uint64) *folders.File {
	if f.disk == nil {
		return nil
	}
	return f.disk.Files[uint32(fd)]
}

// absolute returns the clean form of a path. ".." takes a name away before any link is followed.
func (c call) absolute(fd int, name string) string {
	if o := c.diskFile(c.args[fd]); o != nil && !path.IsAbs(name) {
		return path.Join(o.Path(), name)
	}
	dir, e := c.folder(fd)
	for ; dir != c.root && !path.IsAbs(name); dir = dir.parent {
		if e != 0 || dir == nil || len(name) > maxPath {
			return ""
		}
		name = dir.name + "/" + name
	}
	return path.Join("/", name)
}

// place reports whether a path leads into a granted folder. If it is malformed, find says so.
func (c call) place(fd, arg int) (folders.Place, bool) {
	name, e := c.path(arg)
	if e != 0 || name == "" {
		return folders.Place{}, false
	}
	name = c.absolute(fd, name)
	if len(name) > maxPath {
		return folders.Place{}, false
	}
	return c.disk.Find(name)
}

// namesFolder reports whether the path in an argument can only be that of a folder. A Place no longer shows that.
func (c call) namesFolder(arg int) bool {
	name, _ := c.path(arg) // place has accepted it
	return strings.HasSuffix(name, "/") || strings.HasSuffix(name, "/.")
}

// refuseFile returns an error if the path in an argument can only be that of a folder, and p is something else.
func (c call) refuseFile(arg int, p folders.Place) error {
	if c.namesFolder(arg) {
		if info, err := c.disk.Stat(p, true); err == nil && !info.IsDir() {
			return errNotdir
		}
	}
	return nil
}

// onDisk returns the work of a function if its file is in a granted folder, and nil otherwise.
func (c call) onDisk(function string) func() error {
	if do := diskFileFuncs[function]; do != nil {
		if o := c.diskFile(c.args[0]); o != nil {
			return func() error { return do(c, o) }
		}
	} else if fn, ok := diskPathFuncs[function]; ok {
		if p, ok := c.place(0, fn.path); ok {
			return func() error {
				if err := c.refuseFile(fn.path, p); err != nil && function != "path_create_directory" {
					return err
				}
				return fn.do(c, p)
			}
		}
	}
	if function == "path_rename" {
		if to, ok := c.place(3, 4); ok {
			return func() error { return c.moveToDisk(to) }
		}
	}
	return nil
}

// moveToDisk renames a file of /tmp. Programs expect that to work, because their /tmp is on the same disk.
func (c call) moveToDisk(to folders.Place) error {
	from, e := c.find(0, 1)
	if e == 0 {
		e = c.movable(from)
	}
	if e != 0 {
		return e
	}
	if from.node.isDir() {
		return errXdev
	}
	if c.namesFolder(4) {
		return errNotdir
	}
	size := int64(from.node.size)
	content := io.NewSectionReader(from.node, 0, size)
	if err := c.disk.Put(to, content, size, from.node.mode, time.Unix(0, from.node.modified)); err != nil {
		return err
	}
	return c.remove(from, false).err()
}

// ReadAt implements io.ReaderAt.
func (n *node) ReadAt(b []byte, at int64) (int, error) {
	if read := n.readAt(b, uint64(at)); read < len(b) {
		return read, io.EOF
	}
	return len(b), nil
}

// errnos has the system's errors that guests tell apart. The first match counts.
var errnos = []struct {
	err   error
	errno Errno
}{
	{syscall.ENOTEMPTY, errNotempty}, {fs.ErrExist, errExist}, {fs.ErrNotExist, errNoent},
	{syscall.EPERM, errPerm}, {fs.ErrPermission, errAcces}, {syscall.EAGAIN, errAgain}, {syscall.ENOLCK, errNolck},
	{syscall.EBADF, errBadf}, {syscall.EFBIG, errFbig}, {syscall.EINVAL, errInval}, {syscall.EISDIR, errIsdir},
	{syscall.ENOTDIR, errNotdir}, {syscall.EMFILE, errMfile}, {syscall.ENAMETOOLONG, errNametoolong},
	{syscall.ENOSPC, errNospc}, {syscall.EDQUOT, errNospc}, {syscall.EROFS, errRofs}, {syscall.EXDEV, errXdev},
	{syscall.ELOOP, errLoop},
}

// errnoOf returns what the guest gets for an error of the disk, and tells the owner the cause.
func (f *FS) errnoOf(err error) Errno {
	if e, ok := errors.AsType[Errno](err); ok || err == nil {
		return e
	}
	if refused, ok := errors.AsType[*folders.RefusedError](err); ok {
		if refused.Errno == syscall.ENOSPC {
			return f.full(refused.Why)
		}
		if owner, ok := f.owner.(DiskOwner); ok {
			owner.Denied(refused.Why)
		}
		if refused.Errno == syscall.EROFS {
			f.owner.Refused(readOnlyAnswer, refused.Why)
		}
	}
	err = syserr.Portable(err)
	for _, known := range errnos {
		if errors.Is(err, known.err) {
			return known.errno
		}
	}
	if _, ofSystem := errors.AsType[syscall.Errno](err); ofSystem {
		f.owner.Refused(" error", err.Error()) // languages spell "I/O" differently
		return errIO
	}
	f.owner.Refused("ermission denied", err.Error()) // such as a link that leads out
	return errAcces
}
