//go:build wasip1

package guestdb

import (
	"bytes"
	"context"
	"io"
	"net"
	"os"
	"sync"
	"time"
)

// dial takes the address that the resolver has returned, or the database's name with any port.
func dial(_ context.Context, network, hostPort string) (net.Conn, error) {
	if hostPort != address.String() {
		name, _, err := net.SplitHostPort(hostPort)
		if err == nil && name != address.IP.String() {
			err = checkName(name)
		}
		if err != nil {
			return nil, &net.OpError{Op: "dial", Net: network, Err: err}
		}
	}
	return newConn(), nil
}

// conn is a connection to the host. The answer to a Write begins when it returns, and nothing else ever arrives.
type conn struct {
	target string

	mu       sync.Mutex
	changed  sync.Cond // wakes a Read, which pgx begins in another goroutine before it writes the data of a COPY
	unread   []byte
	more     bool // the host has another part
	ended    bool // the host has got Terminate
	closed   bool
	deadline time.Time // for Read; a Write cannot be interrupted
}

func newConn() *conn {
	c := &conn{target: newTarget("")} // only the name of the handler's database leads here
	c.changed.L = &c.mu
	return c
}

// terminate is the message that ends a connection, and rolls back its transaction.
const terminate = "X\x00\x00\x00\x04"

func (c *conn) Write(b []byte) (int, error) {
	awaitTurn(c.target, b)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ended {
		return 0, net.ErrClosed
	}
	if err := c.exchange(b); err != nil {
		return 0, err
	}
	c.ended = bytes.Equal(b, []byte(terminate))
	c.changed.Broadcast()
	return len(b), nil
}

// exchange sends bytes, if there are any, and keeps the next part of the answer. The caller holds mu.
func (c *conn) exchange(b []byte) error {
	part, more, err := sendPart(c.target, b)
	if len(c.unread) > 0 {
		part = append(c.unread, part...)
	}
	c.unread, c.more = part, more
	return err
}

func (c *conn) Read(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.unread) == 0 && len(b) > 0 {
		if err := c.wait(); err != nil {
			return 0, err
		}
	}
	n := copy(b, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}

// wait waits for a change, or returns why no more bytes will come. The caller holds mu.
func (c *conn) wait() error {
	switch {
	case c.closed:
		return net.ErrClosed
	case c.ended:
		return io.EOF
	case !c.deadline.IsZero() && !time.Now().Before(c.deadline):
		return os.ErrDeadlineExceeded
	case c.more:
		return c.exchange(nil)
	case !c.deadline.IsZero():
		defer time.AfterFunc(time.Until(c.deadline), func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.changed.Broadcast()
		}).Stop()
	}
	c.changed.Wait()
	return nil
}

func (c *conn) Close() (err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.ended {
		wakeOthers()
		_, err = send(c.target, []byte(terminate))
	}
	c.unread, c.ended, c.closed = nil, true, true
	c.changed.Broadcast()
	return err
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.deadline = t
	c.changed.Broadcast()
	return nil
}

func (c *conn) SetDeadline(t time.Time) error  { return c.SetReadDeadline(t) }
func (*conn) SetWriteDeadline(time.Time) error { return nil }
func (*conn) LocalAddr() net.Addr              { return &net.TCPAddr{IP: address.IP} }
func (*conn) RemoteAddr() net.Addr             { return &address }
