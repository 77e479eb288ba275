package sql

import (
	"errors"
	"fmt"

	"github.com/guesthand/guesthand/host/internal/base/bytesize"
	"github.com/guesthand/guesthand/host/internal/base/scratch"
)

const (
	// partSize is about how much of a stream is passed on at a time, in bytes.
	partSize = 64 << 10
	// maxSpooled is the most that a run can have in temporary files, in bytes.
	maxSpooled = 4 << 30
)

// errSpool means that a stream had to be buffered in a temporary file, and that this failed.
var errSpool = errors.New("a stream has to wait in a temporary file while the handler uses another connection")

// spool is a queue of the parts of a stream. The oldest parts are in memory, and later parts are in a temporary file.
type spool struct {
	parts [][]byte
	held  int // the total size of the parts in memory

	file          *scratch.File
	sizes         []int // the size of each part in the file
	read, written int64
}

func (q *spool) empty() bool { return len(q.parts)+len(q.sizes) == 0 }

// keep appends a part to the queue in memory. The spool must not have a file yet, or the order would be lost.
func (q *spool) keep(part []byte) {
	q.parts = append(q.parts, part)
	q.held += len(part)
}

// store appends a part to the temporary file. used is how many bytes the run already has in such files.
func (q *spool) store(part []byte, used int64) (err error) {
	if used+int64(len(part)) > maxSpooled {
		return fmt.Errorf("%w, and the limit is %s; use a cursor, or several COPY statements", errSpool, bytesize.Text(maxSpooled))
	}
	if q.file == nil {
		q.file, err = scratch.NewFile("guesthand-sql-")
	}
	if err == nil {
		_, err = q.file.Write(part)
	}
	if err != nil {
		return fmt.Errorf("%w; set the host's TMPDIR to a folder with room: %w", errSpool, err)
	}
	q.sizes = append(q.sizes, len(part))
	q.written += int64(len(part))
	return nil
}

// pop removes and returns the oldest part. The spool must not be empty.
func (q *spool) pop() ([]byte, error) {
	if len(q.parts) > 0 {
		part := q.parts[0]
		q.parts[0] = nil
		q.parts = q.parts[1:]
		q.held -= len(part)
		return part, nil
	}
	part := make([]byte, q.sizes[0])
	if _, err := q.file.ReadAt(part, q.read); err != nil {
		return nil, fmt.Errorf("%w: %w", errSpool, err)
	}
	q.read += int64(len(part))
	q.sizes = q.sizes[1:]
	if q.empty() {
		q.clear()
	}
	return part, nil
}

func (q *spool) clear() {
	if q.file != nil {
		_ = q.file.Close() // an error does not matter, because the content is no longer needed
	}
	*q = spool{}
}
