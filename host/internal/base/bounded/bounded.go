// Package bounded reads the files that a user names. A wrong name may be that of a disk image or a device, so each kind
// of file has a limit.
package bounded

import (
	"bytes"
	"fmt"
	"io"
	"os"

	"github.com/guesthand/guesthand/host/internal/base/saved"
)

// Limit is the largest size of a kind of file.
type Limit struct {
	Bytes int
	Of    string // the kind, for errors
}

// The limits. Module and Sidecar are those of a host's plug-in directory.
var (
	Module  = Limit{256 << 20, "a module"}
	Sidecar = Limit{1 << 20, "a module's settings"}
	Text    = Limit{256 << 20, "a text file"}
)

// Read returns the bytes of a file.
func (l Limit) Read(name string) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if info.Size() <= int64(l.Bytes) { // a pipe or a device states 0
		data, err := readAll(io.LimitReader(f, int64(l.Bytes)+1), info.Size())
		if err != nil || len(data) <= l.Bytes {
			return data, err
		}
	}
	return nil, l.exceeded(name)
}

// ReadAll is Read for a stream. name is for the error.
func (l Limit) ReadAll(r io.Reader, name string) ([]byte, error) {
	data, err := io.ReadAll(io.LimitReader(r, int64(l.Bytes)+1))
	if err == nil && len(data) > l.Bytes {
		return nil, l.exceeded(name)
	}
	return data, err
}

// Open opens a file whose stated size is within the limit. Its reader must limit a pipe or a device.
func (l Limit) Open(name string) (*os.File, error) {
	if info, err := os.Stat(name); err == nil && info.IsDir() {
		return nil, fmt.Errorf("%s is a directory", name)
	} else if err == nil && info.Size() > int64(l.Bytes) {
		return nil, l.exceeded(name)
	}
	return os.Open(name)
}

func (l Limit) exceeded(name string) error {
	return fmt.Errorf("%s is too large: the limit for %s is %d bytes", name, l.Of, l.Bytes)
}

// readAll needs no second copy if the size is known.
func readAll(r io.Reader, size int64) ([]byte, error) {
	if size == 0 {
		return io.ReadAll(r)
	}
	b := bytes.NewBuffer(make([]byte, 0, size+bytes.MinRead))
	_, err := b.ReadFrom(r)
	return b.Bytes(), err
}

// Lines is saved.ReadFile for a file within the limit.
func (l Limit) Lines(name string) ([]byte, error) {
	data, err := l.Read(name)
	if err != nil {
		return nil, err
	}
	text, err := saved.Lines(data)
	if err != nil {
		return text, fmt.Errorf("%s %w", name, err)
	}
	return text, nil
}
