package admin

import (
	"errors"
	"io"
	"math"
	"net/http"
	"sync"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/sysmem"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/dead"
)

// errBodies answers a request whose body was dropped.
var errBodies = errors.New("the host has too many large requests; send it again later")

const (
	// bodiesPart is the divisor of the host's memory that gives the room of one kind of bodies, up to maxRoom.
	bodiesPart = 16
	maxRoom    = 3 * api.MaxBody
	// hookBodies bounds the bodies of webhooks. The large ones are on the disk until they are verified, so none waits for room.
	hookBodies = 8 * api.MaxBody
	// smallBody is how much of a body is read without waiting for room.
	smallBody = 64 << 10
	// A body waits for up to longestWait, which leaves it time to arrive. It does not wait behind slow clients, from which less
	// than bodyProgress bytes arrive in bodyPatience.
	longestWait  = readBudget / 2
	bodyProgress = 1 << 20
	bodyPatience = 2 * time.Second
	bodyTick     = 5 * time.Millisecond
)

// bodies limits the memory for request bodies. If they fill their room, large ones arrive one after the other, as fast as the host
// finishes them. Bodies that stop waiting can reach maximum bytes together. Then the server drops the body that has stood still
// for the longest time.
type bodies struct {
	room, maximum int

	mu   sync.Mutex
	size int
	read int64   // all bytes so far
	open []*body // oldest first
}

// fitBodies sets the bounds of the server's bodies, and of its answers with dead letters, by the memory of its host.
func (s *Server) fitBodies() {
	var memory uint64
	if h, ok := s.host.(configuredHost); ok {
		memory = h.Config().Memory
	}
	limit := sysmem.Limit(memory)
	room := min(maxRoom, sysmem.Part(limit, bodiesPart))
	s.bodies = bodies{room: room, maximum: room + api.MaxBody}
	s.hooks = bodies{room: hookBodies, maximum: hookBodies}
	s.hookPlaces = max(maxConnections, min(maxHookPlaces, sysmem.Part(limit, memoryPerPlace), openFiles()/filesPerPlace))
	s.local = bodies{room: room, maximum: math.MaxInt} // the commands do not send a request again
	s.pageBytes = min(fullPage, sysmem.Part(limit, pagePart))
	s.letterTurns = dead.NewTurns(limit)
}

// around returns a handler that counts the bodies of next.
func (b *bodies) around(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer b.limit(w, r)()
		next.ServeHTTP(w, r)
	})
}

// body is a request body. It counts until the request's handler has ended.
type body struct {
	io.ReadCloser
	all *bodies
	// stop interrupts a Read that waits for the client.
	stop func()
	// waitsUntil is when the body stops waiting for room. Only Read uses it.
	waitsUntil time.Time

	// These are guarded by all.mu.
	size    int
	moved   int64 // bodies.read at its last bytes
	whole   bool
	givenUp bool
}

// limit counts a request's body until done is called.
func (b *bodies) limit(w http.ResponseWriter, r *http.Request) (done func()) {
	if r.Body == nil || r.Body == http.NoBody {
		return func() {}
	}
	one := &body{ReadCloser: r.Body, all: b, waitsUntil: time.Now().Add(longestWait), stop: func() {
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
		b.read += int64(n)
		one.moved = b.read
	}
	for b.size > b.maximum && !one.givenUp {
		b.giveUp(one)
	}
	if one.givenUp {
		return errBodies
	}
	return nil
}

// giveUp drops the incomplete body that has stood still for the longest time, or else this one. A small one frees little, so it comes after
// all others. The caller holds mu.
func (b *bodies) giveUp(one *body) {
	stillest := one
	rank := func(b *body) int64 {
		if b.size <= smallBody {
			return b.moved + math.MaxInt64/2
		}
		return b.moved
	}
	for _, other := range b.open {
		if !other.whole && other.size > 0 && rank(other) < rank(stillest) {
			stillest = other
		}
	}
	stillest.givenUp = true
	b.remove(stillest)
	stillest.stop()
}

// ahead reports whether a body must wait, and whether the reason is that the host works on bodies that have arrived. read counts the
// bytes of all bodies.
func (b *bodies) ahead(one *body) (waits, busy bool, read int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.size <= b.room || one.size <= smallBody || one.whole || one.givenUp {
		return false, false, b.read
	}
	arrived := 0
	var next *body
	for _, other := range b.open {
		if other.whole {
			arrived += other.size
		} else if next == nil && other.size > smallBody {
			next = other
		}
	}
	busy = arrived > b.room/2
	return busy || next != one, busy, b.read
}

// awaitRoom waits as long as the host works on the bodies ahead, or as these arrive quickly.
func (b *body) awaitRoom() {
	var moved time.Time
	var mark int64
	for time.Now().Before(b.waitsUntil) {
		switch waits, busy, read := b.all.ahead(b); {
		case !waits:
			return
		case moved.IsZero(), busy, read-mark >= bodyProgress:
			moved = time.Now()
			mark = read
		case time.Since(moved) > bodyPatience:
			b.waitsUntil = time.Time{}
		}
		time.Sleep(bodyTick)
	}
}

// Read implements io.Reader.
func (b *body) Read(p []byte) (int, error) {
	b.awaitRoom()
	n, err := b.ReadCloser.Read(p)
	if full := b.all.grow(b, n, errors.Is(err, io.EOF)); full != nil {
		return n, full
	}
	return n, err
}
