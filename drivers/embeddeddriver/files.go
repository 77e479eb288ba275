package embeddeddriver

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
)

// Tests replace these, to imitate a power cut and a file system without hard links.
var (
	flush    = (*os.File).Sync
	hardLink = os.Link
)

// syncPath syncs a folder, so that the names in it outlast a power cut.
func syncPath(dir string) error {
	if runtime.GOOS == "windows" { // it cannot sync a folder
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

// writeSynced replaces a file, so that a power cut leaves the old or the new one.
func writeSynced(path string, data []byte) error {
	f, err := os.OpenFile(path+".new", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	if err = errors.Join(err, flush(f), f.Close()); err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return syncPath(filepath.Dir(path))
}

// makeSynced creates a folder and its missing parents, so that they outlast a power cut.
func makeSynced(dir string) error {
	parent := filepath.Dir(dir)
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) || parent == dir {
		return os.MkdirAll(dir, 0o700) // it says if a file is in the way
	}
	if err := makeSynced(parent); err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return syncPath(parent)
}

// restoreFile gives a file its content, unless it has that. Without content, it removes the file.
func restoreFile(path string, data []byte) error {
	if len(data) == 0 {
		return os.RemoveAll(path)
	}
	if now, err := os.ReadFile(path); err == nil && bytes.Equal(now, data) {
		return nil
	}
	return os.WriteFile(path, data, 0o600)
}

// readIfThere returns nil for a missing file.
func readIfThere(path string) ([]byte, error) {
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return data, err
}

// readNames returns the names in a folder, in no order.
func readNames(dir string) ([]string, error) {
	d, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	names, err := d.Readdirnames(0)
	return names, errors.Join(err, d.Close())
}

// removeOthers removes what keep does not accept from a folder, which may be missing.
func removeOthers(dir string, keep func(name string) bool) error {
	names, err := readNames(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, name := range names {
		if !keep(name) {
			err = errors.Join(err, os.RemoveAll(filepath.Join(dir, name)))
		}
	}
	return err
}
