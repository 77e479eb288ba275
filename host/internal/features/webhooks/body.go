package webhooks

import (
	"context"
	"errors"
	"hash"
	"io"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/guesthand/guesthand/host/internal/base/scratch"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
)

const (
	// Until it is verified, a body stays in memory if it is small, or if it is usual and the spare memory has room. Any other waits on
	// the disk. The server bounds the number of connections, and the bytes of all bodies.
	smallBody, usualBody = 32 << 10, 1 << 20
	// maxRead is how much of a body that is too large the host still reads, to learn whether it is the provider's.
	maxRead = 2 * api.MaxBody
	// The verified bodies that were on the disk share a part of the host's memory, up to maxRoom. The spare memory is half of that.
	roomPart, maxRoom = 16, 3 * api.MaxBody
)

// arrival is a body on its way. It keeps only its size if it is over maximum, or if the disk fails.
type arrival struct {
	proof         *proof
	digest        hash.Hash // of the whole body
	spare         *semaphore.Weighted
	held          int64 // of spare
	dir           string
	maximum, size int64
	small         []byte
	file          *scratch.File
	failure       error // of the disk
}

// readFrom returns only the errors of the client.
func (a *arrival) readFrom(body io.Reader) error {
	_, err := io.CopyBuffer(a, io.LimitReader(body, maxRead), make([]byte, 4<<10)) // each slow connection holds such a buffer
	return err
}

// Write implements io.Writer.
func (a *arrival) Write(p []byte) (int, error) {
	a.proof.add(p)
	a.digest.Write(p)
	switch a.size += int64(len(p)); {
	case a.size > a.maximum || a.failure != nil:
	case a.size <= smallBody || a.file == nil && a.size <= usualBody && a.hold(2*int64(len(p))): // append takes up to twice as much
		a.small = append(a.small, p...)
	case a.file == nil:
		if a.file, a.failure = scratch.NewFileIn(a.dir, ".webhook-"); a.failure == nil {
			_, a.failure = a.file.Write(append(a.small, p...))
		}
		a.small = nil
	default:
		_, a.failure = a.file.Write(p)
	}
	return len(p), nil
}

// identity describes a request whose body has arrived.
func (a *arrival) identity(h *hook) identity {
	return identity{body: markOf(h, string(a.digest.Sum(nil))), began: time.Now()}
}

// verdict is that of the proof, unless the body is too large.
func (a *arrival) verdict(now time.Time) *refusal {
	switch reason := a.proof.verdict(now); {
	case a.size <= a.maximum:
		return reason
	case reason == wrongSignature:
		return largeAndWrong
	case reason == expired:
		return largeAndOld
	}
	return tooLarge
}

// inMemory reports whether small has the whole body.
func (a *arrival) inMemory() bool { return int64(len(a.small)) == a.size }

func (a *arrival) hold(n int64) bool {
	ok := a.spare.TryAcquire(n)
	if ok {
		a.held += n
	}
	return ok
}

// load returns a verified body when the memory has room for it. A body that is larger than the room has it alone.
func (w *Webhooks) load(ctx context.Context, a *arrival) (body []byte, release func(), err error) {
	if a.file == nil || a.failure != nil {
		return a.small, func() {}, a.failure
	}
	weight := min(a.size, w.roomSize)
	if err := w.room.Acquire(ctx, weight); err != nil {
		return nil, func() {}, errors.New("other large bodies have taken the memory for too long")
	}
	body = make([]byte, a.size)
	_, err = a.file.ReadAt(body, 0)
	return body, func() { w.room.Release(weight) }, err
}

func (a *arrival) close() {
	a.spare.Release(a.held)
	if a.file != nil {
		_ = a.file.Close() // nothing more is read from it
	}
}
