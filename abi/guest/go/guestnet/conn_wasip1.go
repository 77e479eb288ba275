//go:build wasip1

package guestnet

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
)

// maxPiece is the most bytes of one tcp_write.
const maxPiece = 64 << 10

// never removes a deadline, and past ends a wait.
var never, past = time.Time{}, time.Unix(1, 0)

// connections counts the connections of this instance.
var connections atomic.Int64

// conn is a connection that the host has.
type conn struct {
	address, target string
	in, out         side
	unread          []byte // guarded by in.turn
	closed          atomic.Bool
	relayed         bool        // its errors reach a relay, and perhaps never the library
	unwanted        atomic.Bool // set by its relay when the library has sent its last byte
}

// side is one direction of a connection.
type side struct {
	turn sync.Mutex // held during a Read or a Write

	mu       sync.Mutex
	deadline time.Time
	call     *guesthand.Pending // it outlasts a deadline, or its bytes would be lost
}

func connect(ctx context.Context, network, address string) (*conn, error) {
	if !strings.HasPrefix(network, "tcp") {
		return nil, &net.OpError{Op: "dial", Net: network, Err: errors.New("a handler has only TCP")}
	}
	c := &conn{address: address, target: address + "/" + strconv.FormatInt(connections.Add(1), 10)}
	if err := c.setUp(ctx, "tcp_connect", ""); err != nil {
		if ctx.Err() != nil { // the host may have connected just before
			c.Close()
		}
		return nil, err
	}
	return c, nil
}

// startTLS drops what has arrived unencrypted. name is for the certificate; "" means the host of the address.
func (c *conn) startTLS(ctx context.Context, name string) error {
	c.in.cancel()
	c.unread = nil
	return c.setUp(ctx, "tcp_tls", name)
}

// setUp makes a call that a context bounds, and no deadline.
func (c *conn) setUp(ctx context.Context, name, body string) error {
	call, err := guesthand.Begin(name, c.target, []byte(body))
	if err == nil {
		defer context.AfterFunc(ctx, call.Cancel)()
		_, err = call.Wait()
	}
	if err != nil && ctx.Err() != nil {
		err = ctx.Err()
	}
	return c.failure("dial", err)
}

// begin makes a call, unless the side still has one.
func (c *conn) begin(s *side, name string, body []byte) (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case c.closed.Load():
		return net.ErrClosed
	case !s.deadline.IsZero() && time.Until(s.deadline) <= 0:
		return os.ErrDeadlineExceeded
	case s.call != nil:
		return nil
	}
	if s.call, err = guesthand.Begin(name, c.target, body); err == nil {
		s.call.Brief = s == &c.out || alone() // a write seldom waits
		s.call.SetDeadline(s.deadline)
	}
	return err
}

// finish returns the answer to the side's call, if it has one.
func (s *side) finish() ([]byte, error) {
	s.mu.Lock()
	call := s.call
	s.mu.Unlock()
	if call == nil {
		return nil, nil
	}
	answer, err := call.Wait()
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		s.cancel()
	}
	return answer, err
}

func (s *side) cancel() {
	s.mu.Lock()
	call := s.call
	s.call = nil
	s.mu.Unlock()
	if call != nil {
		call.Cancel()
	}
}

func (s *side) setDeadline(t time.Time) (former time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	former, s.deadline = s.deadline, t
	if s.call != nil {
		s.call.SetDeadline(t)
	}
	return former
}

func (c *conn) Read(b []byte) (int, error) {
	c.in.turn.Lock()
	defer c.in.turn.Unlock()
	if len(c.unread) == 0 && len(b) > 0 {
		err := c.begin(&c.in, "tcp_read", nil)
		if err == nil {
			c.unread, err = c.in.finish()
		}
		if err != nil {
			return 0, c.failure("read", err)
		}
		if len(c.unread) == 0 {
			return 0, io.EOF
		}
	}
	n := copy(b, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}

// Write counts a piece as written once the host has it, because a deadline does not stop the host.
func (c *conn) Write(b []byte) (n int, err error) {
	c.out.turn.Lock()
	defer c.out.turn.Unlock()
	for {
		if _, err := c.out.finish(); err != nil || n == len(b) {
			return n, c.failure("write", err)
		}
		piece := b[n:min(len(b), n+maxPiece)]
		if err := c.begin(&c.out, "tcp_write", piece); err != nil {
			return n, c.failure("write", err)
		}
		n += len(piece)
	}
}

// CloseWrite tells the server that nothing more will come.
func (c *conn) CloseWrite() error {
	c.out.turn.Lock()
	defer c.out.turn.Unlock()
	_, err := c.out.finish()
	if err == nil {
		err = c.begin(&c.out, "tcp_shutdown", nil)
	}
	if err == nil {
		_, err = c.out.finish()
	}
	return c.failure("close", err)
}

// abandon ends the calls, but leaves the connection to the host. It reports whether it was the first to do so.
func (c *conn) abandon() (first bool) {
	first = !c.closed.Swap(true)
	c.in.cancel()
	c.out.cancel()
	return first
}

func (c *conn) Close() error {
	if !c.abandon() {
		return c.failure("close", net.ErrClosed)
	}
	call, err := guesthand.Begin("tcp_close", c.target, nil) // unlike Call, it notes that no reply is due any more
	if err == nil {
		call.Cancel() // a close is over at once, and cannot fail
	}
	return err
}

func (c *conn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.in.setDeadline(t)
	return nil
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	c.out.setDeadline(t)
	return nil
}

func (*conn) LocalAddr() net.Addr    { return &net.TCPAddr{IP: net.IPv4zero} }
func (c *conn) RemoteAddr() net.Addr { return hostPort(c.address) }

// hostPort is an address with a name, because only the host knows the server's IP address.
type hostPort string

func (hostPort) Network() string  { return "tcp" }
func (a hostPort) String() string { return string(a) }

// failure returns an error as package net would, with the cause that the host knows. err may be nil.
func (c *conn) failure(op string, err error) error {
	if err == nil {
		return nil
	}
	var code guesthand.HostError
	if c.closed.Load() {
		err = net.ErrClosed
	} else if errors.As(err, &code) {
		if c.relayed || guesthand.Returned() {
			_, _ = guesthand.Call("tcp_unseen", c.target, nil, 0) // an older host does not have the call
		}
		if answer, unknown := guesthand.Call("tcp_error", c.target, nil, 0); unknown == nil {
			name, text, _ := strings.Cut(string(answer), " ")
			return &net.OpError{Op: op, Net: "tcp", Err: hostError{text, code, errnos[name]}}
		}
	}
	return &net.OpError{Op: op, Net: "tcp", Addr: c.RemoteAddr(), Err: err}
}

// errnos are the errors that libraries look for.
var errnos = map[string]syscall.Errno{
	"ECONNREFUSED": syscall.ECONNREFUSED, "ECONNRESET": syscall.ECONNRESET, "ETIMEDOUT": syscall.ETIMEDOUT,
}

type hostError struct {
	text  string
	code  guesthand.HostError
	errno syscall.Errno // may be 0
}

func (e hostError) Error() string   { return e.text }
func (e hostError) Timeout() bool   { return e.errno == syscall.ETIMEDOUT }
func (e hostError) Unwrap() []error { return []error{e.code, e.errno} }
