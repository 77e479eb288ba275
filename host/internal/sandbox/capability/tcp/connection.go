package tcp

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
)

const (
	// maxPiece is the most bytes of one read or write.
	maxPiece = 64 << 10
	// firstPiece is the size of a connection's buffer until a read fills it.
	firstPiece = 4 << 10
	// grace is how long last bytes may wait for room in the system's buffer.
	grace = 100 * time.Millisecond
)

// sides are the directions of a connection that calls use. Each has one call at a time.
type sides uint8

const (
	reading sides = 1 << iota
	writing
)

// stream is a socket, or TLS on it.
type stream interface {
	net.Conn
	CloseWrite() error
}

// connection is a guest's connection to a server.
type connection struct {
	to        server
	grant     *grant
	afterwork *capability.Afterwork
	buffer    []byte                    // of the call that reads
	asked     atomic.Pointer[time.Time] // when the guest has connected or written; nil if the server has spoken since

	mu       sync.Mutex
	socket   *socket // nil until it is connected
	stream   stream  // set by a call that has both sides, so that other calls can use it without mu
	busy     sides
	watchdog *time.Timer // runs while a side is busy, if the grant has a timeout
	broken   error       // why the guest can no longer use the connection
	closing  bool        // the connection will linger when no call uses it
	delivery delivery
}

// use runs a call on its sides, and puts its error into words.
func (c *connection) use(s sides, doing string, call func() error) error {
	if err := c.enter(s); err != nil {
		return err
	}
	err := call()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.busy &^= s
	c.watch()
	c.lingerIfUnused()
	switch {
	case err == nil:
		return nil
	case c.broken != nil:
		return c.broken
	}
	err = fmt.Errorf("%w: %s %s: %w", capability.ErrUnavailable, doing, c.to, bare(err))
	if s == reading|writing { // after a failed handshake, nothing may go out unencrypted
		c.breakLocked(err)
	}
	return err
}

func (c *connection) enter(s sides) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.broken != nil:
		return c.broken
	case c.socket == nil || c.busy&s != 0:
		return fmt.Errorf("%w: another call is using the connection to %s", capability.ErrMalformed, c.to)
	}
	c.busy |= s
	c.watch()
	return nil
}

// watch begins the timeout again. The caller holds mu.
func (c *connection) watch() {
	switch timeout := c.grant.timeout; {
	case timeout == 0:
	case c.watchdog == nil:
		c.watchdog = time.AfterFunc(timeout, func() {
			c.breakWith(fmt.Errorf("%w: %s did not answer within %s (tcp.timeout)", capability.ErrTimedOut, c.to, timeout))
		})
	case c.busy == 0:
		c.watchdog.Stop()
	default:
		c.watchdog.Reset(timeout)
	}
}

// breakWith closes the socket. Current and later calls fail with the first such cause.
func (c *connection) breakWith(cause error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.breakLocked(cause)
}

func (c *connection) breakLocked(cause error) {
	if c.broken == nil {
		c.broken = cause
	}
	c.closing = false
	if c.socket == nil {
		return
	}
	if waits, _ := c.underWayLocked(); waits {
		c.delivery.lost = cause
	}
	c.socket.Close() // it fails only if it is closed already
}

func (c *connection) connect(ctx context.Context) error {
	d := c.grant.networks.Dialer(nil)
	if c.grant.timeout > 0 {
		d.Timeout = c.grant.timeout
	}
	conn, err := d.DialContext(ctx, "tcp", c.to.String())
	if err != nil {
		return dialError(c.to, err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.socket = &socket{TCPConn: conn.(*net.TCPConn)}
	c.stream = c.socket
	c.asked.Store(new(time.Now()))
	if c.broken != nil { // the guest has closed it meanwhile
		c.breakLocked(c.broken)
	}
	return c.broken
}

// startTLS encrypts all further bytes. The certificate must have the name.
func (c *connection) startTLS(ctx context.Context, name string) error {
	return c.use(reading|writing, "TLS with", func() error {
		if c.stream != c.socket {
			return errors.New("the connection has TLS already")
		}
		secure := tls.Client(c.socket, &tls.Config{MinVersion: tls.VersionTLS12, ServerName: name,
			RootCAs: c.grant.roots(), InsecureSkipVerify: c.to.in(c.grant.unverified)})
		if err := secure.HandshakeContext(ctx); err != nil {
			return handshakeError(err)
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		c.stream = secure
		return nil
	})
}

// read returns the next bytes, or none at the end. A cancelled read leaves the connection open, because a guest that
// always reads must stop that before TLS.
func (c *connection) read(ctx context.Context) (piece []byte, err error) {
	err = c.use(reading, "read from", func() error {
		if c.buffer == nil {
			c.buffer = make([]byte, firstPiece)
		}
		defer interrupt(ctx, c.socket.SetReadDeadline, 0)()
		n, err := c.stream.Read(c.buffer)
		c.asked.Store(nil)
		piece = bytes.Clone(c.buffer[:n])
		if n == len(c.buffer) && n < maxPiece {
			c.buffer = make([]byte, maxPiece)
		}
		switch {
		case n > 0:
			return nil
		case err == io.EOF:
			return c.endOfStream(ctx)
		}
		return err
	})
	return piece, err
}

// write calls begun when it is the connection's writer. Guests close a socket right after a write, and expect the bytes
// to arrive. So a cancelled write goes on for a moment.
func (c *connection) write(ctx context.Context, piece []byte, begun func()) error {
	return c.use(writing, "write to", func() error {
		defer interrupt(ctx, c.socket.SetWriteDeadline, grace)()
		c.asked.Store(new(time.Now()))
		c.note(func(d *delivery) { d.writing, d.gotAt = true, time.Now() })
		begun()
		data, alert := cutAlert(piece)
		_, err := c.stream.Write(data)
		c.note(func(d *delivery) { d.wrote(c.socket.written.Load(), err, ctx.Err() != nil) })
		if err == nil && len(alert) > 0 {
			c.beforeAlert(ctx)
			c.stream.Write(alert) // it fails if the server is gone, which then needs no alert
		}
		return err
	})
}

func (c *connection) shutdown(ctx context.Context) error {
	return c.use(writing, "write to", func() error {
		if c.isSecure() {
			c.beforeAlert(ctx)
		}
		// The last message of TLS may wait for room, and crypto/tls would replace a deadline.
		defer context.AfterFunc(ctx, func() { time.AfterFunc(grace, func() { c.socket.CloseWrite() }) })()

		c.stream.CloseWrite() // it fails if the server is gone, which the next read reports
		return nil
	})
}

// interrupt sets a deadline when ctx ends. The returned function takes it back. Both fail only on a closed socket,
// which the call itself reports.
func interrupt(ctx context.Context, setDeadline func(time.Time) error, after time.Duration) (undo func()) {
	set := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		setDeadline(time.Now().Add(after))
		close(set)
	})
	return func() {
		if !stop() {
			<-set
			setDeadline(time.Time{})
		}
	}
}

func (c *connection) closed() error {
	return fmt.Errorf("%w: the connection to %s is closed", capability.ErrUnavailable, c.to)
}
