package plugindir

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
)

// errMoved: the files changed since the scan, so they are still being written.
var errMoved = errors.New("the file changed while it was read")

// unreadableError: the file exists but cannot be read now, because of permissions, a dangling link
// or a failing disk. Unlike a refused file it is tried again.
type unreadableError struct{ err error }

func (e *unreadableError) Error() string { return e.err.Error() }
func (e *unreadableError) Unwrap() error { return e.err }

// source is where a version comes from, with all that its settings need. Its fields are set before its Plugin is published.
type source struct {
	stamp   stamp
	sidecar []byte // nil if there is none
	// foreign: the sidecar is a link to a file outside the directory. Errors must not show its
	// content.
	foreign  bool
	digest   string // of the module; "" if it is not one
	checkKey string
	data     dataFacts
}

// linksOut reports whether path leads to a file outside the directory. Links within it are fine;
// Kubernetes makes them for a ConfigMap.
func linksOut(dir, path string) bool {
	home, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return true
	}
	file, err := filepath.EvalSymlinks(path)
	if err != nil {
		return true
	}
	inside, err := filepath.Rel(home, file)
	return err != nil || !filepath.IsLocal(inside)
}

// readVersion reads a version. The source is not nil, even after an error.
func (d *Directory) readVersion(ctx context.Context, name string, s stamp) (src *source, module []byte, err error) {
	src = &source{stamp: s}
	if s.assigned == nil {
		module, err = d.readFiles(name, src)
	} else if module, src.sidecar, err = s.assigned.Read(ctx); err != nil {
		return src, nil, &retriedError{cause: err, reason: ErrUnread}
	} else {
		err = d.checkSize(name, uint64(len(module)))
	}
	if a := s.assigned; a != nil && a.DigestIsProved && isModule(module) {
		src.digest = a.Digest
	} else {
		src.digest = digestOf(module)
	}
	d.digests.note(module, src.digest)
	return src, module, err
}

// readFiles returns a job's module, and adds its sidecar to src. It checks before and after that the files still match the stamp,
// so that the module and sidecar belong to the same version.
func (d *Directory) readFiles(name string, src *source) ([]byte, error) {
	want := src.stamp
	if want.module.info != nil {
		if err := d.checkSize(name, uint64(want.module.info.Size())); err != nil {
			return nil, err
		}
	}
	module, err := readFile(want.file, want.module, maxModule)
	if err == nil {
		err = d.readSidecar(name, src)
	}
	// Check after an error too: if the file was being replaced, the error means nothing.
	if !stampWith(d.o.Dir, name, want.file).same(want) {
		return nil, errMoved
	}
	return module, err
}

func (d *Directory) readSidecar(name string, src *source) (err error) {
	file := filepath.Join(d.o.Dir, name+sidecarExt)
	src.sidecar, err = readFile(file, src.stamp.sidecar, maxSidecar)
	src.foreign = src.sidecar != nil && linksOut(d.o.Dir, file)
	return err
}

// readFile reads a file that must match want. It returns nil if want is an absent file.
func readFile(path string, want fileStamp, limit int64) ([]byte, error) {
	switch {
	case want.absent():
		return nil, nil
	case want.err != nil:
		return nil, &unreadableError{want.err}
	case !want.info.Mode().IsRegular():
		return nil, fmt.Errorf("%s is not a regular file", filepath.Base(path))
	case want.info.Size() > limit:
		return nil, fmt.Errorf("%s is over the limit of %d bytes", filepath.Base(path), limit)
	}
	f, err := os.OpenFile(path, openFlags, 0)
	if err != nil {
		return nil, &unreadableError{err}
	}
	defer f.Close() // only read from
	fi, err := f.Stat()
	if err != nil {
		return nil, &unreadableError{err}
	}
	if !(fileStamp{info: fi}).same(want) {
		return nil, errMoved
	}
	b := make([]byte, want.info.Size())
	if _, err := io.ReadFull(f, b); errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return nil, errMoved
	} else if err != nil {
		return nil, &unreadableError{err}
	}
	return b, nil
}
