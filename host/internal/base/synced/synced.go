// Package synced writes files that survive a power cut. Without a sync of the file, a renamed file can come back empty.
// Without a sync of its directory, it can be missing.
package synced

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
)

// flush is replaced by tests, which cannot cut the power.
var flush = (*os.File).Sync

// WriteFile replaces a file as a whole, so that a crash leaves the old or the new one. Until the file is complete, its
// name begins with a dot.
func WriteFile(name string, data []byte, mode fs.FileMode) error {
	return WriteFrom(name, bytes.NewReader(data), mode)
}

// WriteFrom is WriteFile for content that need not fit into memory.
func WriteFrom(name string, content io.Reader, mode fs.FileMode) error {
	dir := filepath.Dir(name)
	f, err := os.CreateTemp(dir, "."+filepath.Base(name)+"-*")
	if err != nil {
		return err
	}
	_, err = io.Copy(f, content)
	if err == nil && mode != 0o600 { // some network shares refuse every change of a mode
		err = f.Chmod(mode)
	}
	if err == nil {
		err = flush(f)
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = os.Rename(f.Name(), name)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return flushDir(dir)
}

// Rename renames a file within its directory.
func Rename(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return flushDir(filepath.Dir(to))
}

// MkdirAll creates a directory and its missing parents, for this user alone.
func MkdirAll(dir string) error {
	parent := filepath.Dir(filepath.Clean(dir))
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) || parent == dir {
		return err
	}
	if err := MkdirAll(parent); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return flushDir(parent)
}

func flushDir(dir string) error {
	if runtime.GOOS == "windows" { // it cannot sync a directory
		return nil
	}
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	err = flush(d)
	if errors.Is(err, syscall.EINVAL) || errors.Is(err, errors.ErrUnsupported) { // neither can some file systems
		err = nil
	}
	return errors.Join(err, d.Close())
}
