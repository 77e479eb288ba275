package plugindir

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/guesthand/guesthand/host/config"
)

// errMoved: the files changed since the scan, so they are still being written.
var errMoved = errors.New("the file changed while it was read")

// unreadableError: the file exists but cannot be read now, because of permissions, a dangling link
// or a failing disk. Unlike a refused file it is tried again.
type unreadableError struct{ err error }

func (e *unreadableError) Error() string { return e.err.Error() }
func (e *unreadableError) Unwrap() error { return e.err }

// source is the content of one version of a job's files.
type source struct {
	module  []byte
	sidecar []byte // nil if there is none
	// foreign: the sidecar is a link to a file outside the directory. Errors must not show its
	// content.
	foreign bool
	// untrusted: the sidecar cannot grant access, whatever trust_sidecars says.
	untrusted bool
	resolve   func(*config.Config, []byte) (config.Resolved, error) // see Assignment.Resolve
	digest    string                                                // of the module; "" if it is not one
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

// read reads a job's files and checks before and after that they still match want, so that the
// module and sidecar belong to the same version.
func read(dir, job string, want stamp) (source, error) {
	var s source
	module, err := readFile(want.file, want.module, maxModule)
	if err == nil {
		s.module = module
		sidecar := filepath.Join(dir, job+sidecarExt)
		s.sidecar, err = readFile(sidecar, want.sidecar, maxSidecar)
		s.foreign = s.sidecar != nil && linksOut(dir, sidecar)
	}
	// Check after an error too: if the file was being replaced, the error means nothing.
	if !stampWith(dir, job, want.file).same(want) {
		return source{}, errMoved
	}
	return s, err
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
