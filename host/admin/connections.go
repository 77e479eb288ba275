package admin

import (
	"cmp"
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/chans"
)

// limitListener limits the number of open connections. A further client waits until a connection ends, or until one
// has been idle for idleTime: so idle clients cannot block a health probe. A connection on which the host is working
// on a request is not idle.
type limitListener struct {
	net.Listener
	ended   chan struct{} // gets a value when a connection has ended
	waiting atomic.Bool   // a client waits
	closing sync.Once
	closed  chan struct{}

	mu      sync.Mutex
	maximum int
	open    map[*limitedConn]bool
	// freed is when a stranger's idle connection was last closed for another client.
	freed time.Time
	// parked is how many of them wait for the end of a message. They have their own limit, and do not count here.
	parked int
}

const (
	idleTime  = time.Second
	idleCheck = 10 * time.Millisecond // how often to look for an idle connection while a client waits
	// crowdedTime takes the place of idleTime for strangers while they keep holding most of the connections. Otherwise a client would wait
	// a second for each turn of the others that wait before it.
	crowdedTime = 50 * time.Millisecond
	// Each byte of a stranger's body counts as use for byteTime, so a slow upload keeps its connection, and a trickle does not.
	byteTime = 100 * time.Microsecond
	// Its first bytes count for greetTime, in which a distant client can get through the handshake of TLS.
	greetTime = 250 * time.Millisecond

	// The listener for webhooks has more places, because all its clients are strangers until their bodies have arrived. A connection can
	// take an eighth of memoryPerPlace, and two files.
	maxHookPlaces  = 4096
	memoryPerPlace = 1 << 20
	filesPerPlace  = 4
)

// limitedConn is a connection of a limitListener.
type limitedConn struct {
	net.Conn
	all    *limitListener
	moved  atomic.Int64 // when it was accepted or last in use, in Unix nanoseconds
	inWork atomic.Bool  // the host is working on a request
	// known is set by the first authorized request. Before that, reads and writes do not count as use, or a stranger
	// could keep the connection by sending a byte now and then.
	known   atomic.Bool
	greeted atomic.Bool // it has sent something
}

// LimitConnections limits the number of open connections of a listener. It must be below TLS.
func LimitConnections(l net.Listener) net.Listener {
	return &limitListener{Listener: l, maximum: maxConnections, ended: make(chan struct{}, 1), closed: make(chan struct{}),
		open: map[*limitedConn]bool{}}
}

// Accept implements net.Listener.
func (c *limitListener) Accept() (net.Conn, error) {
	conn, err := c.Listener.Accept()
	if err != nil {
		return nil, err
	}
	m := &limitedConn{Conn: conn, all: c}
	defer c.waiting.Store(false)
	for !c.add(m) {
		c.waiting.Store(true)
		select {
		case <-c.ended:
		case <-time.After(idleCheck):
		case <-c.closed:
			_ = conn.Close() // the host is stopping
			return nil, net.ErrClosed
		}
	}
	return m, nil
}

// add returns false if there is no room for one more connection.
func (c *limitListener) add(m *limitedConn) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.open)-c.parked >= c.maximum && !c.closeIdle() {
		return false
	}
	m.touch()
	c.open[m] = true
	return true
}

// closeIdle closes the connections that have been idle for the longest time: one, or one in each maxConnections, because the search
// reads all of them. It returns false if there is none. The caller holds mu.
func (c *limitListener) closeIdle() bool {
	type candidate struct {
		*limitedConn
		since int64
	}
	now := time.Now()
	var idle, strangers []candidate
	for m := range c.open {
		if m.inWork.Load() {
			continue
		}
		one := candidate{m, m.moved.Load()}
		if one.since < now.Add(-idleTime).UnixNano() {
			idle = append(idle, one)
		} else if !m.known.Load() {
			strangers = append(strangers, one)
		}
	}
	if len(idle) == 0 && len(strangers) > c.maximum/2 && now.Sub(c.freed) < idleTime {
		idle = slices.DeleteFunc(strangers, func(one candidate) bool { return one.since >= now.Add(-crowdedTime).UnixNano() })
	}
	slices.SortFunc(idle, func(a, b candidate) int { return cmp.Compare(a.since, b.since) })
	for _, one := range idle[:min(len(idle), c.maximum/maxConnections)] {
		if !one.known.Load() {
			c.freed = now
		}
		delete(c.open, one.limitedConn)
		_ = one.Conn.Close() // the goroutine that serves it gets an error and ends
	}
	return len(idle) > 0
}

// Close implements net.Listener.
func (c *limitListener) Close() error {
	c.closing.Do(func() { close(c.closed) })
	return c.Listener.Close()
}

type connKey struct{}

// withConn adds a connection to the context of its requests.
func withConn(ctx context.Context, conn net.Conn) context.Context {
	if secure, ok := conn.(*tls.Conn); ok {
		conn = secure.NetConn()
	}
	return context.WithValue(ctx, connKey{}, conn)
}

// withRoomFor is withConn for a listener that has another limit than maxConnections. The server gets its listeners only below TLS and
// other wrappers, so it finds the limit through a connection.
func withRoomFor(maximum int) func(context.Context, net.Conn) context.Context {
	return func(ctx context.Context, conn net.Conn) context.Context {
		ctx = withConn(ctx, conn)
		if m, ok := ctx.Value(connKey{}).(*limitedConn); ok {
			m.all.mu.Lock()
			defer m.all.mu.Unlock()
			m.all.maximum = maximum
		}
		return ctx
	}
}

// arriving is the body of a request. While the host waits for the client to send more of it, the connection is idle.
type arriving struct {
	io.ReadCloser
	conn *limitedConn
}

// Read implements io.Reader.
func (b *arriving) Read(p []byte) (int, error) {
	b.conn.inWork.Store(false)
	defer b.conn.inWork.Store(true)
	n, err := b.ReadCloser.Read(p)
	if m := b.conn; n > 0 && !m.known.Load() {
		m.moved.Store(min(m.moved.Load()+int64(n)*int64(byteTime), time.Now().Add(idleTime).UnixNano()))
	}
	return n, err
}

// work keeps the connection of a request open until done is called. If other clients wait, the connection ends with
// the answer, so that each client gets its turn.
func work(w http.ResponseWriter, r *http.Request, authorized bool) (done func()) {
	m, ok := r.Context().Value(connKey{}).(*limitedConn)
	if !ok {
		return func() {}
	}
	m.known.Store(authorized)
	m.inWork.Store(true)
	m.moved.Store(max(m.moved.Load(), time.Now().UnixNano()))
	r.Body = &arriving{r.Body, m}
	if m.all.waiting.Load() {
		w.Header().Set("Connection", "close")
	}
	return func() {
		m.touch() // the answer may not be sent yet
		m.inWork.Store(false)
	}
}

// park takes the connection of a request out of the limit, until done is called.
func park(ctx context.Context) (done func()) {
	m, ok := ctx.Value(connKey{}).(*limitedConn)
	if !ok {
		return func() {}
	}
	m.all.addParked(1)
	m.all.wake()
	return func() { m.all.addParked(-1) }
}

func (c *limitListener) addParked(n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.parked += n
}

// wake lets a waiting client try again.
func (c *limitListener) wake() { chans.Ring(c.ended) }

func (m *limitedConn) touch() { m.moved.Store(time.Now().UnixNano()) }

// Read implements net.Conn.
func (m *limitedConn) Read(p []byte) (int, error) {
	n, err := m.Conn.Read(p)
	if n > 0 && !m.greeted.Swap(true) {
		m.moved.Store(time.Now().Add(greetTime).UnixNano())
	} else if n > 0 && m.known.Load() {
		m.touch()
	}
	return n, err
}

// Write implements net.Conn.
func (m *limitedConn) Write(p []byte) (int, error) {
	n, err := m.Conn.Write(p)
	if n > 0 && m.known.Load() {
		m.touch()
	}
	return n, err
}

// Close implements net.Conn.
func (m *limitedConn) Close() error {
	m.all.mu.Lock()
	delete(m.all.open, m)
	m.all.mu.Unlock()
	m.all.wake()
	return m.Conn.Close()
}
