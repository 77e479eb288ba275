package folders

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"syscall"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/bytesize"
)

// entryCost is how many written bytes a new file or folder counts as.
const entryCost = 4096

// RefusedError is an operation that the grant does not allow.
type RefusedError struct {
	Errno syscall.Errno // EROFS, ENOSPC, EIO, EPERM or ENOLCK
	Why   string
}

func (e *RefusedError) Error() string { return e.Why }
func (e *RefusedError) Unwrap() error { return e.Errno }

// Disk is an instance's use of its folders. One goroutine uses it at a time.
type Disk struct {
	*Grant
	Files map[uint32]*File // by the guest's descriptor

	roots   map[string]*os.Root // by Folder.Guest
	ranges  map[fileID]*rangeLocks
	written uint64
	refused bool // a file was over maxOpen since the last AppendHoldings
	// protected is why no folder may be changed, or "".
	protected string
}

// NewDisk returns a Disk with the files that the start has left open. started may be nil. Otherwise it is frozen.
func NewDisk(g *Grant, started *Disk) *Disk {
	d := &Disk{Grant: g, Files: map[uint32]*File{}, roots: map[string]*os.Root{}, ranges: map[fileID]*rangeLocks{}}
	if started != nil {
		for fd, f := range started.Files {
			own := *f
			own.disk, own.borrowed = d, f.file != nil
			d.Files[fd] = &own
		}
	}
	return d
}

// Renew begins another run. d may be nil.
func (d *Disk) Renew() (err error) {
	if d == nil {
		return nil
	}
	d.written = 0
	for _, root := range d.roots { // the operator may replace a folder
		err = errors.Join(err, root.Close())
	}
	clear(d.roots)
	return err
}

// Protect refuses all further changes, apart from writes to files that are open. The Disk of a message does not inherit that from
// the start.
func (d *Disk) Protect(why string) { d.protected = why }

// Freeze ends the start. Messages share the files that it has open for reading, so these still match what it has read. The
// others are logs: each message opens them again, in case they were rotated, and appends. d may be nil.
func (d *Disk) Freeze() (err error) {
	if d == nil {
		return nil
	}
	for _, f := range d.Files {
		if f.flags&os.O_WRONLY != 0 {
			f.flags |= os.O_APPEND | os.O_CREATE
		}
		if f.flags&os.O_WRONLY != 0 || f.Dir {
			err = errors.Join(err, f.Close())
		} else if info, statErr := f.Stat(); statErr != nil {
			err = errors.Join(err, statErr)
		} else {
			f.startEnd = info.Size()
		}
	}
	return errors.Join(err, d.closeRanges(), d.Renew())
}

// Close closes all that is open. d may be nil.
func (d *Disk) Close() (err error) {
	if d == nil {
		return nil
	}
	for _, f := range d.Files {
		err = errors.Join(err, f.Close())
	}
	return errors.Join(err, d.closeRanges(), d.Renew())
}

// root returns the folder of a place. If that is gone, its files must not look absent.
func (d *Disk) root(p Place) (*os.Root, error) {
	if d.roots[p.Guest] == nil {
		root, err := d.openRoot(p.Folder)
		if err != nil {
			return nil, &RefusedError{syscall.EIO, fmt.Sprintf("the folder %s is not available: %v", p.Guest, err)}
		}
		d.roots[p.Guest] = root
	}
	return d.roots[p.Guest], nil
}

// openRoot follows only the links that the configuration names. A handler that may write above the folder could move another
// link into the folder's place.
func (d *Disk) openRoot(f Folder) (*os.Root, error) {
	dir, err := d.target(f)
	if err != nil {
		return nil, err
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	resolved, resolveErr := filepath.EvalSymlinks(dir)
	opened, statErr := root.Stat(".")
	named, err := os.Lstat(dir)
	if err = errors.Join(resolveErr, statErr, err); err == nil && (resolved != dir || !os.SameFile(opened, named)) {
		err = errors.New("a link has taken its place; reload the configuration if that is right")
	}
	if err != nil {
		return nil, errors.Join(err, root.Close())
	}
	return root, nil
}

// change is root for a change that counts as so many bytes.
func (d *Disk) change(p Place, bytes uint64) (*os.Root, error) {
	if !p.Writable {
		return nil, &RefusedError{syscall.EROFS, p.Guest + " is in folders.read, not in folders.write"}
	}
	if d.protected != "" {
		return nil, &RefusedError{syscall.EROFS, d.protected}
	}
	if err := d.count(bytes); err != nil {
		return nil, err
	}
	return d.root(p)
}

func (d *Disk) count(bytes uint64) error {
	if bytes > d.Written-d.written {
		return &RefusedError{syscall.ENOSPC, "a run may write only " + bytesize.Text(d.Written) + " (folders.written)"}
	}
	d.written += bytes
	return nil
}

// Stat describes a file, or with follow the target of a link.
func (d *Disk) Stat(p Place, follow bool) (fs.FileInfo, error) {
	root, err := d.root(p)
	if err != nil {
		return nil, err
	}
	if follow {
		return root.Stat(p.Name)
	}
	return root.Lstat(p.Name)
}

// Readlink returns the target of a link.
func (d *Disk) Readlink(p Place) (string, error) {
	root, err := d.root(p)
	if err != nil {
		return "", err
	}
	return root.Readlink(p.Name)
}

// Mkdir makes a folder.
func (d *Disk) Mkdir(p Place, c Creation) error {
	if _, err := d.Stat(p, false); err == nil { // programs make sure of their folders, also of read-only ones
		return syscall.EEXIST
	}
	root, err := d.change(p, entryCost)
	if err != nil {
		return err
	}
	if err := root.Mkdir(p.Name, c.first()); err != nil || !c.needsChmod() {
		return err
	}
	return d.Chmod(p, c.Result())
}

// Remove removes a file or a link, or with dir an empty folder.
func (d *Disk) Remove(p Place, dir bool) error {
	root, err := d.change(p, 0)
	if err != nil {
		return err
	}
	switch info, err := root.Lstat(p.Name); {
	case err != nil:
		return err
	case dir && !info.IsDir():
		return syscall.ENOTDIR
	case !dir && info.IsDir():
		return syscall.EISDIR
	}
	return root.Remove(p.Name)
}

// Chtimes sets a file's times. A zero time stays as it is.
func (d *Disk) Chtimes(p Place, accessed, modified time.Time) error {
	root, err := d.change(p, 0)
	if err != nil {
		return err
	}
	return root.Chtimes(p.Name, accessed, modified)
}

// Rename moves a file or a folder. Only a file can move to another granted folder.
func (d *Disk) Rename(from, to Place) error {
	root, err := d.change(from, 0)
	if err != nil {
		return err
	}
	if from.Folder == to.Folder {
		if err := root.Rename(from.Name, to.Name); !errors.Is(err, syscall.EEXIST) {
			return err
		}
		return renameOntoFolder(root, from.Name, to.Name)
	}
	info, err := root.Lstat(from.Name)
	if err != nil {
		return err
	}
	if other, err := d.Stat(to, false); err == nil && os.SameFile(info, other) { // the folders overlap
		return nil
	}
	if !info.Mode().IsRegular() {
		return syscall.EXDEV
	}
	source, err := d.Open(from, os.O_RDONLY, Creation{})
	if err != nil {
		return err
	}
	if err := errors.Join(d.Put(to, source.file, info.Size(), info.Mode().Perm(), info.ModTime()), source.Close()); err != nil {
		return err
	}
	return root.Remove(from.Name)
}

// Put replaces a file as a whole, so that no reader sees a part of it.
func (d *Disk) Put(p Place, content io.Reader, size int64, mode fs.FileMode, modified time.Time) error {
	root, err := d.change(p, entryCost+uint64(size))
	if err != nil {
		return err
	}
	temporary := path.Join(path.Dir(p.Name), ".guesthand-"+rand.Text())
	f, err := Creation{Mode: mode}.openFile(root, temporary, os.O_WRONLY|os.O_CREATE|os.O_EXCL)
	if err != nil {
		return err
	}
	_, err = io.CopyN(f, content, size)
	if err = errors.Join(err, f.Sync(), f.Close(), root.Chtimes(temporary, time.Time{}, modified)); err == nil {
		err = root.Rename(temporary, p.Name)
	}
	if err != nil {
		return errors.Join(err, root.Remove(temporary))
	}
	return nil
}
