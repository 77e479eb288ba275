package build

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/guesthand/guesthand/host/internal/base/scratch"
)

// These limits bound the size of the folder that --root names.
const (
	maxRootBytes = 4 << 30
	maxRootFiles = 500_000
)

// Within reports whether path is the folder itself or lies below the folder. It compares only the names, and follows no
// links.
func Within(folder, path string) bool {
	relative, err := filepath.Rel(folder, path)
	return err == nil && filepath.IsLocal(relative)
}

// RealPath returns the absolute form of a path, with all symbolic links resolved.
func RealPath(path string) (string, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return "", err
	}
	return filepath.EvalSymlinks(path)
}

// rootCopy is a private copy of a folder with untrusted source. The copy has only folders, regular files, and links that
// stay inside the copy. The source's author cannot change the copy during the build, and no folder above the copy has
// settings or packages of the operator.
type rootCopy struct {
	dir     string   // the path of the copy, with links resolved
	leftOut []string // the links and special files that were not copied, relative to dir

	name      string // the path of the original folder, as the user has written it
	source    string // the path of the original folder, with links resolved
	bytesLeft int64  // how many more bytes may be copied
	files     int
}

// copyRoot copies a folder without its .git folders. The caller must call remove on the result.
func copyRoot(ctx context.Context, folder string) (_ *rootCopy, err error) {
	r := &rootCopy{name: folder, bytesLeft: maxRootBytes}
	if r.source, err = RealPath(folder); err != nil {
		return nil, err
	}
	from, err := os.OpenRoot(r.source)
	if err != nil {
		return nil, err
	}
	defer from.Close()
	above, err := scratch.Dir()
	if err == nil {
		above, err = RealPath(above)
	}
	if err != nil {
		return nil, err
	}
	if Within(r.source, above) {
		return nil, fmt.Errorf("the folder contains %s, where build copies it; name only the folder with the handler's source", above)
	}
	temp, err := os.MkdirTemp(above, "guesthand-root-")
	if err != nil {
		return nil, err
	}
	r.dir = filepath.Join(temp, filepath.Base(r.source)) // in Python, the folder's name may be a package's name
	err = fs.WalkDir(from.FS(), ".", func(name string, entry fs.DirEntry, err error) error {
		if err = errors.Join(err, ctx.Err()); err != nil {
			return err
		}
		return r.copy(from, filepath.FromSlash(name), entry)
	})
	if err != nil {
		return nil, errors.Join(err, r.remove())
	}
	return r, nil
}

// remove deletes the copy.
func (r *rootCopy) remove() error { return os.RemoveAll(filepath.Dir(r.dir)) }

func (r *rootCopy) copy(from *os.Root, name string, entry fs.DirEntry) error {
	r.files++
	if r.files > maxRootFiles {
		return fmt.Errorf("the folder has more than %d files", maxRootFiles)
	}
	switch {
	case entry.IsDir() && entry.Name() == ".git":
		return fs.SkipDir
	case entry.IsDir():
		return os.Mkdir(filepath.Join(r.dir, name), 0o700)
	case entry.Type().IsRegular():
		return r.copyFile(from, name)
	case entry.Type()&fs.ModeSymlink != 0:
		if target, err := r.locate(filepath.Join(r.source, name)); err == nil {
			return os.Symlink(target, filepath.Join(r.dir, name))
		}
	}
	r.leftOut = append(r.leftOut, name)
	return nil
}

func (r *rootCopy) copyFile(from *os.Root, name string) error {
	in, err := from.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0) // a pipe, which would block, may have replaced the file
	if err != nil {
		return err
	}
	defer in.Close()
	info, err := in.Stat()
	if err != nil {
		return err
	}
	r.bytesLeft -= info.Size()
	if r.bytesLeft < 0 {
		return fmt.Errorf("the folder has more than %d GiB", maxRootBytes>>30)
	}
	out, err := os.OpenFile(filepath.Join(r.dir, name), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.CopyN(out, in, info.Size())
	return errors.Join(err, out.Close())
}

// locate returns the path in the copy for a file or folder of the original. The error is the same for a missing file and for
// a file outside the original, so it reveals nothing about the machine's other files.
func (r *rootCopy) locate(path string) (string, error) {
	target, err := RealPath(path)
	if err != nil || !Within(r.source, target) {
		return "", fmt.Errorf("%s is not inside --root %s", path, r.name)
	}
	return filepath.Join(r.dir, strings.TrimPrefix(target, r.source)), nil
}

// locateNamed is locate for a path from the command line. If the path is a link, the result is the link in the copy and not
// the link's target, because the file's name matters to the build.
func (r *rootCopy) locateNamed(path string) (string, error) {
	target, err := r.locate(path)
	if err != nil || target == r.dir {
		return target, err
	}
	folder, err := r.locate(filepath.Dir(filepath.Clean(path)))
	if err != nil {
		return "", fmt.Errorf("%s is not inside --root %s", path, r.name)
	}
	return filepath.Join(folder, filepath.Base(path)), nil
}

// withOriginalPaths replaces the path of the copy in a text with the path of the original folder.
func (r *rootCopy) withOriginalPaths(text string) string {
	return strings.ReplaceAll(text, r.dir, filepath.Clean(r.name))
}
