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
)

// The most that a Root copies.
const (
	maxRootBytes = 4 << 30
	maxRootFiles = 500_000
)

// Within reports whether a path is a folder or lies below it. It follows no links.
func Within(folder, path string) bool {
	relative, err := filepath.Rel(folder, path)
	return err == nil && filepath.IsLocal(relative)
}

// RealPath returns an absolute path without links.
func RealPath(path string) (string, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return "", err
	}
	return filepath.EvalSymlinks(path)
}

// Root is a private copy of a folder with other people's source. The copy has only folders, regular files, and links that
// stay inside. The source's author cannot change it during the build, and no folder above it
// has settings or packages of the operator.
type Root struct {
	Dir     string   // the copy, without links in its path
	LeftOut []string // the links and special files that the copy lacks, relative to it

	name   string // of the original, as the user has written it
	source string // the original, without links in its path
	room   int64  // bytes
	files  int
}

// CopyRoot copies a folder, except what belongs to Git. The caller must call Remove.
func CopyRoot(ctx context.Context, folder string) (_ *Root, err error) {
	r := &Root{name: folder, room: maxRootBytes}
	if r.source, err = RealPath(folder); err != nil {
		return nil, err
	}
	from, err := os.OpenRoot(r.source)
	if err != nil {
		return nil, err
	}
	defer from.Close()
	above, err := RealPath(os.TempDir())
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
	r.Dir = filepath.Join(temp, filepath.Base(r.source)) // in Python, it may be the name of a package
	err = fs.WalkDir(from.FS(), ".", func(name string, entry fs.DirEntry, err error) error {
		if err = errors.Join(err, ctx.Err()); err != nil {
			return err
		}
		return r.copy(from, filepath.FromSlash(name), entry)
	})
	if err != nil {
		return nil, errors.Join(err, r.Remove())
	}
	return r, nil
}

// Remove deletes the copy.
func (r *Root) Remove() error { return os.RemoveAll(filepath.Dir(r.Dir)) }

func (r *Root) copy(from *os.Root, name string, entry fs.DirEntry) error {
	if r.files++; r.files > maxRootFiles {
		return fmt.Errorf("the folder has more than %d files", maxRootFiles)
	}
	switch {
	case entry.IsDir() && entry.Name() == ".git":
		return fs.SkipDir
	case entry.IsDir():
		return os.Mkdir(filepath.Join(r.Dir, name), 0o700)
	case entry.Type().IsRegular():
		return r.copyFile(from, name)
	case entry.Type()&fs.ModeSymlink != 0:
		if target, err := r.Place(filepath.Join(r.source, name)); err == nil {
			return os.Symlink(target, filepath.Join(r.Dir, name))
		}
	}
	r.LeftOut = append(r.LeftOut, name)
	return nil
}

func (r *Root) copyFile(from *os.Root, name string) error {
	in, err := from.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0) // a pipe may have replaced the file
	if err != nil {
		return err
	}
	defer in.Close()
	info, err := in.Stat()
	if err != nil {
		return err
	}
	if r.room -= info.Size(); r.room < 0 {
		return fmt.Errorf("the folder has more than %d GiB", maxRootBytes>>30)
	}
	out, err := os.OpenFile(filepath.Join(r.Dir, name), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.CopyN(out, in, info.Size())
	return errors.Join(err, out.Close())
}

// Place returns where the copy has a file or folder of the original. The error does not tell a missing file from one
// outside.
func (r *Root) Place(path string) (string, error) {
	target, err := RealPath(path)
	if err != nil || !Within(r.source, target) {
		return "", fmt.Errorf("%s is not inside --root %s", path, r.name)
	}
	return filepath.Join(r.Dir, strings.TrimPrefix(target, r.source)), nil
}

// Named is Place for a path that the user has named. If that is a link, it keeps its own name.
func (r *Root) Named(path string) (string, error) {
	target, err := r.Place(path)
	if err != nil || target == r.Dir {
		return target, err
	}
	folder, err := r.Place(filepath.Dir(filepath.Clean(path)))
	if err != nil {
		return "", fmt.Errorf("%s is not inside --root %s", path, r.name)
	}
	return filepath.Join(folder, filepath.Base(path)), nil
}

// Original replaces the copy's path in a text with the name of the original.
func (r *Root) Original(text string) string {
	return strings.ReplaceAll(text, r.Dir, filepath.Clean(r.name))
}
