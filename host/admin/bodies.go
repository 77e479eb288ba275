package admin

import (
	"errors"
	"io"
	"net/http"
	"sync"
	"time"
)

// errBodies answers a request whose body was dropped.
var errBodies = errors.New("the host has too many large requests; send it again later")

// bodies limits the memory for request bodies from the network. If all bodies together are too large, it drops
// the one that has been arriving for the longest time.
type bodies struct {
	most int

	mu   sync.Mutex
	size int
	open []*body // oldest first
}

// body is a request body. It counts until the request's handler has ended.
type body struct {
	io.ReadCloser
	all *bodies
	// stop interrupts a Read that waits for the client.
	stop func()

	// These are guarded by all.mu.
	size    int
	whole   bool
	givenUp bool
}

// limit counts a request's body until done is called.
func (b *bodies) limit(w http.ResponseWriter, r *http.Request) (done func()) {
	if r.Body == nil || r.Body == http.NoBody {
		return func() {}
	}
	one := &body{ReadCloser: r.Body, all: b, stop: func() {
		// This fails only if the connection is closed, and then the Read ends anyway.
		_ = http.NewResponseController(w).SetReadDeadline(time.Now())
	}}
	r.Body = one
	b.mu.Lock()
	defer b.mu.Unlock()
	b.open = append(b.open, one)
	return func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.remove(one)
	}
}

// uncounted returns a request's body for a reader that does not keep it in memory.
func uncounted(r io.ReadCloser) io.ReadCloser {
	switch b := r.(type) {
	case *arriving:
		return &arriving{uncounted(b.ReadCloser), b.conn}
	case *body:
		b.all.mu.Lock()
		defer b.all.mu.Unlock()
		b.all.remove(b)
		return b.ReadCloser
	}
	return r
}

// remove forgets a body. The caller holds mu.
func (b *bodies) remove(one *body) {
	for i, other := range b.open {
		if other == one {
			b.open = append(b.open[:i], b.open[i+1:]...)
			b.size -= one.size
			return
		}
	}
}

// grow counts n more bytes of a body, and drops other bodies if the memory is full.
func (b *bodies) grow(one *body, n int, whole bool) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !one.givenUp {
		one.size, one.whole = one.size+n, whole
		b.size += n
	}
	for b.size > b.most && !one.givenUp {
		b.giveUp(one)
	}
	if one.givenUp {
		return errBodies
	}
	return nil
}

// giveUp drops the oldest incomplete body, or this one if all others are complete. The caller holds mu.
func (b *bodies) giveUp(one *body) {
	oldest := one
	for _, other := range b.open {
		if !other.whole {
			oldest = other
			break
		}
	}
	oldest.givenUp = true
	b.remove(oldest)
	oldest.stop()
}

// Read implements io.Reader.
func (b *body) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if full := b.all.grow(b, n, errors.Is(err, io.EOF)); full != nil {
		return n, full
	}
	return n, err
}
