package egress

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http/httptrace"
	"sync"
	"time"
)

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// encrypted adds the TLS handshake to a dial.
func encrypted(dial dialFunc, config *tls.Config) dialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, connectTimeout)
		defer cancel()
		conn, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		secure := tls.Client(conn, config)
		if err := secure.HandshakeContext(ctx); err != nil {
			_ = conn.Close() // it is closed already if the time ran out
			return nil, fmt.Errorf("TLS handshake with %s: %w", address, err)
		}
		return secure, nil
	}
}

// explainTLS adds the key that may help to an error of TLS.
func explainTLS(err error) error {
	if unknown, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		if c := unknown.Cert; c != nil && bytes.Equal(c.RawIssuer, c.RawSubject) {
			err = fmt.Errorf("%w; it is self-signed", err)
		}
		return fmt.Errorf("%w; to trust its issuer, set http.roots", err)
	}
	if alert, ok := errors.AsType[*net.OpError](err); ok && alert.Op == "remote error" {
		return fmt.Errorf("%w; if the server wants a client certificate, check http.certificates", err)
	}
	return err
}

// maxDials is the number of concurrent TLS dials to a server that may support HTTP/2.
const maxDials = 8

// dialPatience is how long a request may wait for the dials of others. Some servers allow so few requests on a
// connection that a burst needs many. Tests change it.
var dialPatience = time.Second

// tlsDialer makes TLS connections. net/http dials for each request that finds no free connection, although one HTTP/2
// connection serves about a hundred. A burst would pay for a thousand handshakes, and close most of the connections at
// once. So tlsDialer makes a few at a time, and skips the dials that are no longer needed.
type tlsDialer struct {
	open dialFunc // returns a *tls.Conn

	mu   sync.Mutex
	line *dialLine // nil between bursts
}

// dialLine limits the dials to one server.
type dialLine struct {
	dials     int // active and waiting ones; guarded by the dialer's mu
	active    chan struct{}
	unlimited chan struct{} // closed when a dial has not led to HTTP/2
	lift      func()        // closes unlimited
}

// errNotNeeded reaches no request: net/http drops it.
var errNotNeeded = errors.New("the request no longer needs a connection")

// dial is the transport's DialTLSContext. The request's context must come from connWait.watch.
func (d *tlsDialer) dial(ctx context.Context, network, address string) (net.Conn, error) {
	line := d.join()
	defer d.leave()
	wait := ctx.Value(connWaitKey{}).(*connWait)
	over := wait.current()
	select {
	case line.active <- struct{}{}:
		defer func() { <-line.active }()
	case <-line.unlimited:
	case <-time.After(time.Until(wait.until)):
	case <-over.Done():
	}
	if over.Err() != nil {
		return nil, errNotNeeded
	}
	conn, err := d.open(ctx, network, address)
	if err != nil || conn.(*tls.Conn).ConnectionState().NegotiatedProtocol != "h2" {
		line.lift()
	}
	return conn, err
}

func (d *tlsDialer) join() *dialLine {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.line == nil {
		line := &dialLine{active: make(chan struct{}, maxDials), unlimited: make(chan struct{})}
		line.lift = sync.OnceFunc(func() { close(line.unlimited) })
		d.line = line
	}
	d.line.dials++
	return d.line
}

func (d *tlsDialer) leave() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.line.dials--
	if d.line.dials == 0 {
		d.line = nil
	}
}

// connWait tells a dial whether its request still waits for a connection. A request waits again, with another dial, if
// the connection that it got is full.
type connWait struct {
	until time.Time // when the request stops waiting for the dials of others

	mu     sync.Mutex
	over   context.Context // ends with the latest wait
	cancel context.CancelFunc
}

type connWaitKey struct{}

// watch returns the context for the request. The caller must call end when the request is over.
func (w *connWait) watch(ctx context.Context) context.Context {
	patience := dialPatience
	if deadline, ok := ctx.Deadline(); ok { // the others may hang, so keep time for a dial of its own
		patience = min(patience, time.Until(deadline)/2)
	}
	w.until = time.Now().Add(patience)
	return httptrace.WithClientTrace(context.WithValue(ctx, connWaitKey{}, w), &httptrace.ClientTrace{
		GetConn: func(string) { w.begin() },
		GotConn: func(httptrace.GotConnInfo) { w.end() },
	})
}

func (w *connWait) begin() {
	w.end()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.over, w.cancel = context.WithCancel(context.Background())
}

func (w *connWait) end() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.cancel != nil {
		w.cancel()
	}
}

func (w *connWait) current() context.Context {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.over
}
