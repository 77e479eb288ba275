package web

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
)

// The calls that carry a body in pieces. No tape has them: in a run that must be repeatable, the host collects the
// pieces, and the tape sees one request with whole bodies.
var (
	readPiece   = &capability.Op{Name: "http_read", Effect: capability.Relays, Concurrent: true}
	readRest    = &capability.Op{Name: "http_read_all", Effect: capability.Relays, Concurrent: true}
	beginUpload = &capability.Op{Name: "http_upload", Effect: capability.Relays}
	writePiece  = &capability.Op{Name: "http_write", Effect: capability.Relays, Concurrent: true}
	closeBody   = &capability.Op{Name: "http_close", Effect: capability.Relays}
)

var (
	errNoBody = fmt.Errorf("%w: this run has no such body, or it is closed", capability.ErrMalformed)
	errBusy   = fmt.Errorf("%w: another call uses this body; wait for it first", capability.ErrMalformed)
)

const notRecorded = "a body was streamed, because it is too large or too slow for a record"

// streamer is a Client that knows the fields of egress.Request for streams.
type streamer interface {
	Limits() (request, response int)
}

// usualLimit is the default of http.request and http.response.
const usualLimit = 8 << 20

func (s *session) limits() (request, response int) {
	if c, ok := s.grant.Client.(streamer); ok {
		return c.Limits()
	}
	return usualLimit, usualLimit
}

// body is an upload or a download.
type body interface {
	// close ends the transfer and frees its memory. It may be called twice, and during another call.
	close()
}

// bodies are the ones that a run has open. The number of each is the id of the call that began it.
type bodies struct {
	moving    sync.WaitGroup // the goroutines that carry them
	collected atomic.Int64   // the memory of all uploads
	ahead     atomic.Int64   // that of all downloads
	pressing  atomic.Int64   // requests without a response; each may need the connection of a download

	mu       sync.Mutex
	open     map[string]body
	uses     map[string]use
	clock    int // counts the changes of uses
	reserved int // for how many beyond freeBodies the run has memory
}

// The first open bodies of a run are free. Each further one counts against the host's memory, with its head, its
// connection and its small buffers.
const (
	freeBodies = abi.MaxOpenRequests
	bodyCost   = 2 * freeBuffer
)

// makeRoom precedes add.
func (b *bodies) makeRoom(x *capability.Exchange) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.open) < freeBodies+b.reserved {
		return nil
	}
	b.reserved++
	return x.Keep(bodyCost)
}

func (b *bodies) add(id uint32, one body) (number string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.open == nil {
		b.open = map[string]body{}
	}
	number = strconv.FormatUint(uint64(id), 10)
	b.open[number] = one
	return number
}

func (b *bodies) find(number string) body {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.open[number]
}

func (b *bodies) count() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.open)
}

// press adds to pressing, and tells the downloads.
func (b *bodies) press() {
	b.pressing.Add(1)
	b.mu.Lock()
	all := slices.Collect(maps.Values(b.open))
	b.mu.Unlock()
	for _, one := range all {
		if d, ok := one.(*download); ok {
			d.wake()
		}
	}
}

func (b *bodies) close(number string) {
	b.mu.Lock()
	one := b.open[number]
	delete(b.open, number)
	delete(b.uses, number)
	b.mu.Unlock()
	if one != nil {
		one.close()
	}
}

// admitPiece is Admit for the calls above.
func (s *session) admitPiece(x *capability.Exchange) error {
	if x.Op == beginUpload || x.Op == closeBody {
		return nil
	}
	x.Own = s.bodies.find(x.Target)
	if u, ok := x.Own.(*upload); ok && x.Op == writePiece {
		err := u.admit(len(x.Body))
		x.Quick = u.stream == nil // so a replay finds the same order of events
		return err
	}
	if _, ok := x.Own.(*download); !ok || x.Op == writePiece {
		return errNoBody
	}
	return nil
}

// doPiece is Do for the calls above. A call that fails or is cancelled closes its body, which has lost a piece.
func (s *session) doPiece(ctx context.Context, x *capability.Exchange) (answer []byte, err error) {
	s.bodies.noteUse(x.Target, 1)
	defer s.bodies.noteUse(x.Target, -1)
	over := true
	switch x.Op {
	case beginUpload:
		return s.beginUpload(x)
	case writePiece:
		answer, err = x.Own.(*upload).write(ctx, x)
		over = false
	case readPiece:
		x.Copied()
		answer, err = x.Own.(*download).next(ctx)
		over = len(answer) == 0
	case readRest:
		x.Copied()
		_, maximum := s.limits()
		answer, err = x.Own.(*download).rest(ctx, maximum, x.Reserve)
	}
	if over || err != nil {
		s.bodies.close(x.Target)
	}
	return answer, err
}

// Waits implements capability.Holder.
func (s *session) Waits() {}

// Ends implements capability.Holder. All calls are over by then.
func (s *session) Ends(*abi.End) (reusable bool) {
	for number := range s.bodies.open {
		s.bodies.close(number)
	}
	s.bodies.moving.Wait()
	return true
}
