package folders

import (
	"errors"
	"io/fs"
	"os"
)

// Creation says which permissions a new file or folder gets.
type Creation struct {
	Mode fs.FileMode // what the guest asks for: permission bits, and perhaps fs.ModeSticky
	Mask fs.FileMode // the guest's umask
}

// Result returns the mode without the bits of the umask.
func (c Creation) Result() fs.FileMode { return c.Mode &^ c.Mask }

// first returns the permissions to ask the system for. A file thus never has more than its final permissions. With the host's
// own umask the system decides alone, so that a folder's default ACL keeps its effect.
func (c Creation) first() fs.FileMode {
	if c.Mask == SystemMask {
		return c.Mode.Perm()
	}
	return c.Result().Perm()
}

// needsChmod reports whether the system leaves out a bit that the guest wants.
func (c Creation) needsChmod() bool { return c.Result()&(SystemMask|fs.ModeSticky) != 0 }

// openFile is root.OpenFile. It never changes the permissions of a file that exists.
func (c Creation) openFile(root *os.Root, name string, flags int) (*os.File, error) {
	if flags&os.O_CREATE == 0 || !c.needsChmod() {
		return root.OpenFile(name, flags, c.first())
	}
	file, err := root.OpenFile(name, flags|os.O_EXCL, c.first())
	if errors.Is(err, fs.ErrExist) {
		return root.OpenFile(name, flags, c.first())
	}
	if err != nil {
		return nil, err
	}
	if err := file.Chmod(c.Result()); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return file, nil
}

// Chmod sets the permissions of a file, or of the target of a link.
func (d *Disk) Chmod(p Place, mode fs.FileMode) error {
	root, err := d.change(p, 0)
	if err != nil {
		return err
	}
	info, err := root.Stat(p.Name)
	if err != nil {
		return err
	}
	return root.Chmod(p.Name, keepingGroup(info, mode))
}

// Chmod sets the file's permissions.
func (f *File) Chmod(mode fs.FileMode) error {
	if _, err := f.disk.change(f.Place, 0); err != nil {
		return err
	}
	info, err := f.Stat()
	if err != nil {
		return err
	}
	return f.file.Chmod(keepingGroup(info, mode))
}

// keepingGroup keeps a folder's setgid bit. Guests cannot see or set that bit, and operators use it to share a folder.
func keepingGroup(info fs.FileInfo, mode fs.FileMode) fs.FileMode {
	if info.IsDir() {
		return mode | info.Mode()&fs.ModeSetgid
	}
	return mode
}
