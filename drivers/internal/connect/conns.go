package connect

import (
	"context"
	"math"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// Dial opens a connection.
type Dial = func(ctx context.Context, network, addr string) (net.Conn, error)

// Conns are a driver's open connections. It knows when each last received something, so that all silent ones can
// be closed together; a pool would try them one by one, with a timeout for each. The zero value is empty. Its
// methods may be called concurrently.
type Conns struct {
	mu   sync.Mutex
	open map[*conn]struct{}
}

// conn remembers when it last received something.
type conn struct {
	net.Conn
	set  *Conns
	last atomic.Int64 // Unix ns; written by the reader, read by CloseSilent
}

// rawConn also gives access to the file descriptor, through which a pool checks a connection without reading.
type rawConn struct {
	*conn
	syscall.Conn
}

// Watch returns a dial function whose connections belong to the set until they are closed.
func (s *Conns) Watch(dial Dial) Dial {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		dialled, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		c := &conn{Conn: dialled, set: s}
		c.last.Store(time.Now().UnixNano())
		s.mu.Lock()
		if s.open == nil {
			s.open = map[*conn]struct{}{}
		}
		s.open[c] = struct{}{}
		s.mu.Unlock()
		if raw, ok := dialled.(syscall.Conn); ok {
			return rawConn{c, raw}, nil
		}
		return c, nil
	}
}

func (c *conn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 {
		c.last.Store(time.Now().UnixNano())
	}
	return n, err
}

func (c *conn) Close() error {
	c.set.mu.Lock()
	delete(c.set.open, c)
	c.set.mu.Unlock()
	return c.Conn.Close()
}

// CloseSilent closes the connections that have received nothing since t.
func (s *Conns) CloseSilent(t time.Time) { s.closeBefore(t.UnixNano()) }

// CloseAll closes all connections.
func (s *Conns) CloseAll() { s.closeBefore(math.MaxInt64) }

func (s *Conns) closeBefore(unixNano int64) {
	s.mu.Lock()
	var silent []*conn
	for c := range s.open {
		if c.last.Load() < unixNano {
			silent = append(silent, c)
		}
	}
	s.mu.Unlock()
	for _, c := range silent {
		_ = c.Close() // it is given up in any case
	}
}
