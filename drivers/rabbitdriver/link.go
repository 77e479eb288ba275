package rabbitdriver

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/chans"
	"github.com/guesthand/guesthand/drivers/internal/connect"
)

const (
	dialWait  = 5 * time.Second
	heartbeat = 10 * time.Second
	// callWait is the longest wait for an answer. Then the connection is closed.
	callWait = 10 * time.Second
	// writeWait is the longest time for one write into the socket.
	writeWait = 15 * time.Second
)

var errDisconnected = errors.New("not connected")

// session is one connection, from its opening to its end.
type session struct {
	conn *amqp.Connection
	raw  net.Conn
	// ended is closed when the connection is gone.
	ended   chan struct{}
	cause   error // why the connection ended; read only after ended is closed
	version string
	blocked atomic.Pointer[string] // why the broker accepts no messages now; nil if it does
}

// kill closes the socket, which ends every call that waits for it.
func (s *session) kill() { _ = s.raw.Close() }

func (s *session) alive() bool { return !chans.Closed(s.ended) }

// call runs a request of the client library, which may wait for ever. Without an answer in time the connection is
// closed. If ctx ends first, the request continues in the background.
func (s *session) call(ctx context.Context, request func() error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	return s.start(ctx, request)
}

// start is call, but it starts the request even if ctx has already ended.
func (s *session) start(ctx context.Context, request func() error) error {
	done := make(chan error, 1)
	timer := time.AfterFunc(callWait, s.kill)
	go func() {
		done <- request()
		timer.Stop()
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// channel opens a channel.
func (s *session) channel(ctx context.Context) (*amqp.Channel, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	opened := make(chan *amqp.Channel, 1)
	err := s.start(ctx, func() error {
		ch, err := s.conn.Channel()
		opened <- ch
		return err
	})
	if err != nil {
		if ctx.Err() != nil { // the channel may still open, and must be closed then
			go func() {
				if ch := <-opened; ch != nil {
					_ = ch.Close()
				}
			}()
		}
		return nil, err
	}
	return <-opened, nil
}

// closeChannel closes a channel. If that takes too long, the connection is closed.
func (s *session) closeChannel(ch *amqp.Channel) {
	ctx, cancel := context.WithTimeout(context.Background(), callWait)
	defer cancel()
	_ = s.call(ctx, ch.Close) // the channel is not needed any more, so an error does not matter
}

// link keeps one connection open.
type link struct {
	d    *Driver
	role string // for the connection's name

	mu      sync.Mutex
	cur     *session
	changed chan struct{} // closed and replaced when cur changes
	err     error         // of the last attempt
}

func newLink(d *Driver, role string) *link {
	return &link{d: d, role: role, changed: make(chan struct{})}
}

func (l *link) set(s *session, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cur, l.err = s, err
	close(l.changed)
	l.changed = make(chan struct{})
}

// now returns the session, or nil, a channel that is closed at the next change, and the last error.
func (l *link) now() (*session, <-chan struct{}, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.cur != nil && !l.cur.alive() {
		return nil, l.changed, l.err
	}
	return l.cur, l.changed, l.err
}

// get waits for a session.
func (l *link) get(ctx context.Context) (*session, error) {
	for {
		s, changed, err := l.now()
		if s != nil {
			return s, nil
		}
		select {
		case <-changed:
		case <-l.d.stop.Done():
			return nil, drivers.ErrClosed
		case <-ctx.Done():
			return nil, fmt.Errorf("%w: %w: %w", ctx.Err(), errDisconnected, err)
		}
	}
}

// keep keeps the connection open until the driver is closed. first, if not nil, is an open connection.
func (l *link) keep(first *session) {
	s := first
	for try := 0; l.d.stop.Err() == nil; {
		if s == nil {
			var err error
			if s, err = l.d.dial(l.d.stop, l.role); err != nil {
				l.set(nil, err)
				l.d.lost(err)
				connect.Sleep(l.d.stop, connect.Backoff(try))
				try++
				continue
			}
		}
		try = 0
		l.set(s, nil)
		l.d.cameBack()
		select {
		case <-s.ended:
			l.set(nil, s.cause)
			l.d.lost(s.cause)
			s = nil
			connect.Sleep(l.d.stop, connect.Backoff(0))
		case <-l.d.stop.Done():
		}
	}
	if s != nil {
		l.d.hangUp(s)
	}
}

// dial tries all addresses, starting with a random one.
func (d *Driver) dial(ctx context.Context, role string) (*session, error) {
	var errs []error
	o := d.o.current()
	urls := o.urls()
	at := rand.IntN(len(urls))
	for i := range urls {
		s, err := d.dialOne(ctx, o, urls[(at+i)%len(urls)], role)
		if err == nil {
			return s, nil
		}
		errs = append(errs, err)
	}
	return nil, errors.Join(errs...)
}

// dialOne connects to one address. It makes a new Config each time, because the library removes the credentials
// from a used one.
func (d *Driver) dialOne(ctx context.Context, o Options, url, role string) (*session, error) {
	s := &session{ended: make(chan struct{})}
	c := amqp.Config{
		Heartbeat:  d.o.Heartbeat,
		Properties: amqp.NewConnectionProperties(),
		Dial: func(network, addr string) (net.Conn, error) {
			c, err := d.names.Dial(&net.Dialer{Timeout: dialWait})(ctx, network, addr)
			if err != nil {
				return nil, err
			}
			// The deadline is for the handshake. The library removes it afterwards.
			if err := c.SetDeadline(time.Now().Add(callWait)); err != nil {
				return nil, errors.Join(err, c.Close())
			}
			s.raw = &boundedConn{Conn: c}
			return s.raw, nil
		},
	}
	c.Properties.SetClientConnectionName(d.o.Name + " " + role)
	if o.User != "" {
		c.SASL = []amqp.Authentication{&amqp.PlainAuth{Username: o.User, Password: o.Password}}
	}
	var err error
	if c.TLSClientConfig, err = tlsConfig(url, o.files); err != nil {
		return nil, fmt.Errorf("connect to RabbitMQ at %s: %w", connect.WithoutSecrets(url), err)
	}
	conn, err := amqp.DialConfig(url, c)
	if err != nil {
		if s.raw != nil {
			s.kill()
		}
		return nil, fmt.Errorf("connect to RabbitMQ at %s: %w", connect.WithoutSecrets(url), err)
	}
	s.conn = conn
	s.version, _ = conn.Properties["version"].(string)
	closes, blocks := conn.NotifyClose(make(chan *amqp.Error, 1)), conn.NotifyBlocked(make(chan amqp.Blocking, 8))
	go d.watch(s, closes, blocks)
	return s, nil
}

// watch reads the library's notices about the connection until the connection ends.
func (d *Driver) watch(s *session, closes <-chan *amqp.Error, blocks <-chan amqp.Blocking) {
	defer close(s.ended)
	for {
		select {
		case b, ok := <-blocks:
			if !ok {
				blocks = nil
				continue
			}
			if !b.Active {
				s.blocked.Store(nil)
				d.log.Info("RabbitMQ accepts messages again", slog.String("server", d.where()))
				continue
			}
			s.blocked.Store(&b.Reason)
			d.log.Warn("RabbitMQ accepts no messages now, starting no new work until it does",
				slog.String("server", d.where()), slog.String("reason", b.Reason))
		case err, ok := <-closes:
			s.cause = errDisconnected
			if ok && err != nil {
				s.cause = err
			}
			s.kill() // the library may leave the socket open
			return
		}
	}
}

// hangUp closes a connection properly if that works in time, and in any case.
func (d *Driver) hangUp(s *session) {
	_ = s.conn.CloseDeadline(time.Now().Add(closeWait)) // the socket is closed in any case
	s.kill()
	<-s.ended
}

// boundedConn limits the time of each write, because the library holds its locks meanwhile.
type boundedConn struct{ net.Conn }

func (c *boundedConn) Write(b []byte) (int, error) {
	if err := c.SetWriteDeadline(time.Now().Add(writeWait)); err != nil {
		return 0, err
	}
	return c.Conn.Write(b)
}
