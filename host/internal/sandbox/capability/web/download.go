package web

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
)

// A download's buffer grows each time that it is full. Sizes are in bytes.
const (
	firstBuffer = 2 << 10
	freeBuffer  = 32 << 10 // a larger one counts against the host's memory
	usualBuffer = 512 << 10
	// Each piece costs an interpreter about as much as moving usualBuffer costs the host. So a long body gets larger
	// ones, unless the guest would need memory for many of them.
	lastBuffer = 2 << 20
	longBody   = 16 << 20
	fewBodies  = 4
)

// shortBody is how long a response waits for its end. Most bodies of unknown length come with their headers, and then
// need no further call.
const shortBody = 2 * time.Millisecond

// download reads a response's body ahead of the guest. So a small body frees its connection even if it stays unread.
type download struct {
	s      *session
	cancel context.CancelFunc // ends the request
	ended  chan struct{}      // closed when pump has returned

	mu      sync.Mutex
	changed sync.Cond
	buffer  []byte // pump appends to it
	taken   int    // how much of it the guest has got
	spare   []byte // the buffer before; the guest may read it until it takes from this one
	total   int64  // what the guest has got in all
	held    int    // of the host's memory
	err     error  // io.EOF after the last byte
}

// receive adds the beginning of a body to an answer, and the number under which the guest finds the rest.
func (s *session) receive(ctx context.Context, x *capability.Exchange, a *capability.Answer, rest io.ReadCloser,
	cancel context.CancelFunc) error {
	d := &download{s: s, cancel: cancel, ended: make(chan struct{}), total: int64(len(a.Body))}
	d.changed.L = &d.mu
	d.buffer = make([]byte, 0, firstBuffer)
	s.bodies.moving.Go(func() { d.pump(rest) })
	o := x.Own.(*options) // only options make a response stream
	if s.taped && !s.streamed.Load() {
		whole, err := d.gather(ctx, a, x.Reserve, o)
		if whole || err != nil {
			d.close()
			return err
		}
		s.streamed.Store(true)
	} else if len(a.Body) == 0 && (o.early || a.Header["Content-Length"] == nil) {
		select {
		case <-d.ended:
			_, maximum := s.limits()
			if d.err == io.EOF && d.held == 0 && len(d.buffer) <= maximum { //nolint:errorlint // it is never wrapped
				a.Body = d.buffer
				return nil
			}
		case <-time.After(shortBody):
		}
	}
	if err := s.bodies.makeRoom(x); err != nil {
		d.close()
		return err
	}
	a.Header[bodyName] = []string{s.bodies.add(x.ID, d)}
	d.wake() // press could not find it until here
	return nil
}

// recordWait is how long a recorded run waits for the end of a body, but at most a tenth of its time. The guest may
// want only the status, and a record must not change how the run ends.
const recordWait = time.Second

// timedRecordWait takes its place if the guest limits the time until the status.
const timedRecordWait = 20 * time.Millisecond

// gather reads a body into the answer, for as long as a record can have it and wait for it.
func (d *download) gather(ctx context.Context, a *capability.Answer, reserve func(int) bool, o *options) (whole bool, _ error) {
	_, maximum := d.s.limits()
	maximum = min(maximum, capability.MaxRecord)
	if stated, err := strconv.Atoi(a.Header.Get("Content-Length")); err == nil && stated > maximum {
		return false, nil
	}
	wait := recordWait
	if o.timed {
		wait = timedRecordWait
	}
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(deadline)/10)
	}
	patience, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	for len(a.Body) <= maximum && d.ready(patience) {
		piece, err := d.next(ctx)
		if err != nil && o.early { // the guest gets the error when it reads the body
			break
		}
		if len(piece) == 0 {
			return err == nil, err
		}
		if a.Body, err = appendReserved(a.Body, piece, maximum, reserve); err != nil {
			return false, err
		}
	}
	return false, ctx.Err()
}

// ready waits until next would not wait. It returns false if ctx ends first.
func (d *download) ready(ctx context.Context) bool {
	defer context.AfterFunc(ctx, d.wake)()
	d.mu.Lock()
	defer d.mu.Unlock()
	for d.taken == len(d.buffer) && d.err == nil {
		if ctx.Err() != nil {
			return false
		}
		d.changed.Wait()
	}
	return true
}

func (d *download) pump(from io.ReadCloser) {
	defer close(d.ended)
	defer d.cancel()
	defer from.Close()
	for room := d.room(); room != nil; room = d.room() {
		n, err := from.Read(room)
		d.mu.Lock()
		if d.err == nil {
			d.buffer, d.err = d.buffer[:len(d.buffer)+n], err
		}
		d.mu.Unlock()
		d.changed.Broadcast()
	}
}

// room waits until the buffer has room, and returns it. It returns nil if the download is over.
func (d *download) room() []byte {
	d.mu.Lock()
	defer d.mu.Unlock()
	for d.err == nil {
		size := cap(d.buffer)
		switch {
		case len(d.buffer) < size:
			return d.buffer[len(d.buffer):size]
		case size < d.largest() && d.hold(4*size):
			d.buffer = append(make([]byte, 0, 4*size), d.buffer[d.taken:]...)
			d.taken, d.spare = 0, nil
		case d.taken == size:
			if d.spare == nil {
				d.spare = make([]byte, 0, size)
			}
			d.buffer, d.spare, d.taken = d.spare[:0], d.buffer, 0
		default:
			d.changed.Wait()
		}
	}
	return nil
}

// maxAhead bounds the memory that a run's downloads take to free their connections.
const maxAhead = 256 << 20

// largest returns the size at which the buffer stops growing. A guest may wait for another response before it reads on,
// and connections may be few. So a body that could have come whole is then read to its end.
func (d *download) largest() int {
	b := &d.s.bodies
	_, whole := d.s.limits()
	if b.pressing.Load() > 0 && d.total < int64(whole) && b.ahead.Load() < maxAhead {
		return max(whole, usualBuffer)
	}
	return d.pieceSize()
}

func (d *download) wake() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.changed.Broadcast()
}

func (d *download) pieceSize() int {
	if d.total > longBody && d.s.bodies.count() <= fewBodies {
		return lastBuffer
	}
	return usualBuffer
}

// hold reports whether the host has memory for two buffers of a size. If not, the download goes on with smaller ones.
func (d *download) hold(size int) bool {
	if size <= freeBuffer {
		return true
	}
	ok := d.s.run.Hold(2*size - d.held)
	if ok {
		d.s.bodies.ahead.Add(int64(2*size - d.held))
		d.held = 2 * size
	}
	return ok
}

// next waits for bytes, and returns what has come, or none at the end. It is valid until the next call.
func (d *download) next(ctx context.Context) ([]byte, error) {
	defer context.AfterFunc(ctx, d.close)()
	d.mu.Lock()
	defer d.mu.Unlock()
	for d.taken == len(d.buffer) && d.err == nil {
		d.changed.Wait()
	}
	piece := d.buffer[d.taken:min(len(d.buffer), d.taken+d.pieceSize())]
	d.taken += len(piece)
	d.total += int64(len(piece))
	d.changed.Broadcast()
	if len(piece) > 0 || d.err == io.EOF { //nolint:errorlint // it is never wrapped
		return piece, nil
	}
	return nil, d.err
}

// rest returns all that is left of a body of at most that many bytes.
func (d *download) rest(ctx context.Context, maximum int, reserve func(int) bool) (all []byte, err error) {
	d.mu.Lock()
	left := int64(maximum) - d.total
	d.mu.Unlock()
	for {
		piece, err := d.next(ctx)
		size := len(all) + len(piece)
		switch {
		case int64(size) > left:
			return nil, fmt.Errorf("%w: the response is over %d bytes (http.response); read a larger one as a stream",
				capability.ErrTooLarge, maximum)
		case len(piece) == 0:
			return all, err
		}
		if all, err = appendReserved(all, piece, maximum, reserve); err != nil {
			return nil, err
		}
	}
}

// appendReserved is append that asks for its memory first. It leaves no spare room beyond maximum.
func appendReserved(all, piece []byte, maximum int, reserve func(int) bool) ([]byte, error) {
	if size := len(all) + len(piece); size > cap(all) {
		size = max(size, min(2*len(all), maximum))
		if size > freeBuffer && !reserve(size) { // the old buffer stays until the next garbage collection
			return nil, capability.ErrNoMemory
		}
		all = slices.Grow(all, size-len(all))
	}
	return append(all, piece...), nil
}

func (d *download) close() {
	d.cancel()
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.held > 0 {
		d.s.run.Drop(d.held)
		d.s.bodies.ahead.Add(-int64(d.held))
	}
	d.buffer, d.spare, d.taken, d.held, d.err = nil, nil, 0, 0, capability.ErrLeft
	d.changed.Broadcast()
}
