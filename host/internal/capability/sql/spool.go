package sql

import (
	"errors"
	"fmt"
	"os"

	"github.com/guesthand/guesthand/host/internal/base/bytesize"
)

const (
	// partSize is about how much of a stream is passed on at a time, in bytes.
	partSize = 64 << 10
	// maxSpooled is the most that a run can have in temporary files, in bytes.
	maxSpooled = 4 << 30
)

// errSpool means that a stream could neither go on nor wait.
var errSpool = errors.New("a stream has to wait in a temporary file while the handler uses another connection")

// spool is a queue of the parts of a stream. The first ones are in memory, and the others in a temporary file.
type spool struct {
	parts [][]byte
	held  int // bytes of parts

	file          *os.File
	named         bool  // the system could not remove the file while it is open
	sizes         []int // of the parts in the file
	read, written int64
}

func (q *spool) empty() bool { return len(q.parts)+len(q.sizes) == 0 }

// keep adds a part to those in memory. There must be no file.
func (q *spool) keep(part []byte) {
	q.parts = append(q.parts, part)
	q.held += len(part)
}

// store adds a part to the file. used is how many bytes the run has in files.
func (q *spool) store(part []byte, used int64) (err error) {
	if used+int64(len(part)) > maxSpooled {
		return fmt.Errorf("%w, and the limit is %s; use a cursor, or several COPY statements", errSpool, bytesize.Text(maxSpooled))
	}
	if q.file == nil {
		if q.file, err = os.CreateTemp("", "guesthand-sql-"); err == nil {
			q.named = os.Remove(q.file.Name()) != nil
		}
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

// pop removes the first part. There must be one.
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
		_ = q.file.Close() // nobody wants its content
	}
	if q.named {
		_ = os.Remove(q.file.Name()) // else the system cleans its temporary folder
	}
	*q = spool{}
}
