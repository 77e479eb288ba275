package web

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
)

// maxPiece is the most that one http_write takes, in bytes.
const maxPiece = lastBuffer

// enough answers a write if the request is over. The guest then asks for the response, which says why.
var enough = []byte("enough")

// upload is a request whose body comes in pieces. The host collects a small body and sends it whole, so that it has a
// length, and can be sent again, signed and recorded. A large one streams.
type upload struct {
	s      *session
	number string
	head   capability.Call
	how    *options
	length int64 // as the guest has stated it, or -1

	// The run's goroutine writes these while busy is false.
	busy    atomic.Bool
	written int64
	stream  *outflow // nil while the body is collected

	mu     sync.Mutex
	buffer []byte // what the server has not got yet
	held   int    // of the host's memory
	closed bool
}

// outflow is the request of an upload that streams.
type outflow struct {
	body     *handover
	cancel   context.CancelFunc
	answered chan struct{} // closed when the next two are set
	response *egress.Response
	err      error
	claimed  atomic.Bool // by finish or by close: the first one looks after the response
}

func (s *session) beginUpload(x *capability.Exchange) (number []byte, err error) {
	head, ok := parseRequest(x.Target)
	if !ok {
		return nil, fmt.Errorf("%w: the target of http_upload is not the head of a request", capability.ErrMalformed)
	}
	if s.bodies.count() >= s.grant.Calls {
		return nil, s.tooMany()
	}
	if err := s.bodies.makeRoom(x); err != nil {
		return nil, err
	}
	s.restoreName(&head)
	u := &upload{s: s, head: head, length: -1}
	if stated := head.Header.Get("Content-Length"); stated != "" {
		if u.length, err = strconv.ParseInt(stated, 10, 64); err != nil || u.length < 0 {
			return nil, fmt.Errorf("%w: the Content-Length %.20q is not a size", capability.ErrMalformed, stated)
		}
	}
	if u.how, err = s.takeOptions(&head); err != nil {
		return nil, err
	}
	if !u.how.stream || u.how.upload != nil {
		return nil, fmt.Errorf("%w: http_upload needs the option stream, and takes no upload", capability.ErrMalformed)
	}
	s.passTrace(head.Header)
	u.number = s.bodies.add(x.ID, u)
	return []byte(u.number), nil
}

// admit precedes the write of n bytes. It starts the request if the body has become too large to collect.
func (u *upload) admit(n int) error {
	maximum, _ := u.s.limits()
	written := u.written + int64(n)
	size, all := max(written, u.length), u.s.bodies.collected.Load()
	switch {
	case u.busy.Load():
		return errBusy
	case n > maxPiece:
		return fmt.Errorf("%w: http_write takes at most %d bytes at a time", capability.ErrTooLarge, maxPiece)
	case u.length >= 0 && written > u.length:
		return u.wrongLength()
	case u.stream != nil:
	case u.how.run != nil:
		if size > int64(min(maximum, usualLimit)) || all > abi.MaxOpenRequests*usualLimit {
			if err := u.start(); err != nil {
				return err
			}
		}
	case size > int64(maximum):
		return u.s.whyWhole(fmt.Errorf("%w: the body is over %d bytes (http.request)", capability.ErrTooLarge, maximum))
	case all > abi.MaxOpenRequests*int64(maximum):
		return u.s.whyWhole(fmt.Errorf("%w: the open uploads take over %d times http.request",
			capability.ErrTooLarge, abi.MaxOpenRequests))
	}
	u.written = written
	u.busy.Store(true)
	return nil
}

func (u *upload) wrongLength() error {
	return fmt.Errorf("%w: the body does not have the %d bytes of its Content-Length", capability.ErrMalformed, u.length)
}

func (u *upload) start() error {
	if err := u.s.count(); err != nil {
		return err
	}
	u.s.run.GiveUpRecord(notRecorded)
	ctx, cancel := context.WithCancel(u.how.run)
	f := &outflow{body: newHandover(ctx), cancel: cancel, answered: make(chan struct{})}
	r := u.how.request(&u.head)
	r.Upload, r.Length, r.Stream = f.body, u.length, true
	u.mu.Lock()
	u.stream = f
	u.mu.Unlock()
	u.s.bodies.moving.Go(func() {
		defer close(f.answered)
		f.response, f.err = u.s.ask(ctx, r)
		// Only a server that has begun a successful response may still want the body.
		if f.err != nil || f.response.Rest == nil || f.response.Status >= http.StatusMultipleChoices {
			f.body.refuse()
		}
	})
	return nil
}

// write takes a piece. If the body streams, it waits until the piece is on its way.
func (u *upload) write(ctx context.Context, x *capability.Exchange) ([]byte, error) {
	defer u.busy.Store(false)
	unsent, err := u.take(x)
	if err != nil || u.stream == nil {
		return nil, err
	}
	x.Copied()
	if u.stream.body.hand(ctx, unsent) {
		return nil, nil
	}
	u.stream.body.refuse()
	return enough, ctx.Err()
}

// take copies a piece out of the guest's memory, and returns all bytes that the server has not got.
func (u *upload) take(x *capability.Exchange) ([]byte, error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.closed {
		return nil, errNoBody
	}
	if u.stream != nil && u.stream.body.refused() { // net/http may still read the buffer
		return nil, nil
	}
	need := len(u.buffer) + len(x.Body)
	if need > u.held {
		maximum, _ := u.s.limits()
		size := max(need, min(2*len(u.buffer), maximum))
		if err := x.Keep(size - u.held); err != nil {
			return nil, err
		}
		u.s.bodies.collected.Add(int64(size - u.held))
		u.buffer, u.held = append(make([]byte, 0, size), u.buffer...), size
	}
	unsent := append(u.buffer, x.Body...)
	if u.stream == nil {
		u.buffer = unsent
	} else {
		u.buffer = unsent[:0]
	}
	return unsent, nil
}

// end precedes the request that completes the upload. A collected body becomes that request's own.
func (u *upload) end(x *capability.Exchange) (err error) {
	x.Header.Del("Content-Length") // the SDKs send a whole body without one
	switch {
	case u.busy.Swap(true):
		return errBusy
	case x.Name != u.head.Name || x.Target != u.head.Target || len(x.Body) > 0:
		err = fmt.Errorf("%w: the request that ends an upload needs its head, and no body", capability.ErrMalformed)
	case u.written < u.length && (u.stream == nil || !u.stream.body.refused()):
		err = u.wrongLength()
	case u.stream != nil:
		return nil
	}
	u.mu.Lock()
	x.Body = u.buffer
	if u.closed {
		err = errNoBody
	}
	u.mu.Unlock()
	u.s.bodies.close(u.number)
	return err
}

// finish ends a body that streams, and waits for the response. cancel ends the request.
func (u *upload) finish(ctx context.Context) (r *egress.Response, cancel context.CancelFunc, err error) {
	defer u.s.bodies.close(u.number)
	f := u.stream
	if f.claimed.Swap(true) {
		return nil, f.cancel, errNoBody
	}
	defer context.AfterFunc(ctx, f.cancel)()
	f.body.end()
	<-f.answered
	return f.response, f.cancel, f.err
}

func (u *upload) close() {
	u.mu.Lock()
	u.s.run.Drop(u.held)
	u.s.bodies.collected.Add(-int64(u.held))
	u.buffer, u.held, u.closed = nil, 0, true
	f := u.stream
	u.mu.Unlock()
	if f == nil || f.claimed.Swap(true) {
		return
	}
	f.cancel()
	<-f.answered
	if f.err == nil && f.response.Rest != nil {
		f.response.Rest.Close()
	}
}
