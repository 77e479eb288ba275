package egress

import (
	"cmp"
	"container/list"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
)

const (
	maxUnusedPools = 1000 // servers without a request whose connections are kept
	perStranger    = 100  // the default of Options.PerServer for a server that only "*" allows
)

// route says how a request reaches its server. Only requests of the same route share connections.
type route struct {
	server     Target
	stranger   bool // only "*" allows the server
	identified bool // the client shows its certificate
}

// pool has the connections of one route. Each server has its own, so one that hangs costs the others nothing.
type pool struct {
	route     route
	transport *http.Transport
	stale     staleness
	turns     chan struct{} // an element for each request in flight; nil: no limit

	// Guarded by the mu of pools:
	requests int
	unused   *list.Element // nil while there are requests
}

// pools has the pools of a client. It drops the least recently used ones, because the number of servers has no bound.
type pools struct {
	o     *Options
	conns atomic.Int64 // open connections

	mu       sync.Mutex
	byRoute  map[route]*pool
	unused   list.List // of *pool, the least recently used first
	requests int
}

// roundTrip sends a request that the guard has allowed. It counts as in flight until its response's body is closed.
func (ps *pools) roundTrip(req *http.Request, r route) (*http.Response, error) {
	p := ps.join(r)
	if err := p.takeTurn(req.Context()); err != nil {
		ps.leave(p, true)
		return nil, unsent(req, err)
	}
	req, tries := countTries(req)
	if req.URL.Scheme == "https" {
		var wait connWait
		defer wait.end()
		req = req.WithContext(wait.watch(req.Context()))
	}
	end := func() {
		if p.turns != nil {
			<-p.turns
		}
		ps.leave(p, tries.connected.Load())
	}
	res, err := p.roundTrip(req, tries)
	if err != nil || res.Body == http.NoBody {
		end()
		return res, explainTLS(err)
	}
	res.Body = &watchedBody{ReadCloser: res.Body, closed: end}
	return res, nil
}

func (p *pool) takeTurn(ctx context.Context) error {
	if p.turns == nil {
		return nil
	}
	select {
	case p.turns <- struct{}{}:
		return nil
	default: // so that a request that is late anyway does not blame the limit
	}
	select {
	case p.turns <- struct{}{}:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("%s has not finished %d earlier requests (http.per_server): %w",
			p.route.server, cap(p.turns), ctx.Err())
	}
}

func (ps *pools) join(r route) *pool {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	p := ps.byRoute[r]
	if p == nil {
		p = ps.newPool(r)
		ps.byRoute[r] = p
	}
	if p.unused != nil {
		ps.unused.Remove(p.unused)
		p.unused = nil
	}
	p.requests++
	ps.requests++
	return p
}

// leave ends a request. If it was the pool's last and keep is false, the pool is dropped, which ends its dials.
func (ps *pools) leave(p *pool, keep bool) {
	var dropped *pool
	ps.mu.Lock()
	p.requests--
	ps.requests--
	switch {
	case p.requests > 0:
	case keep:
		p.unused = ps.unused.PushBack(p)
	default:
		delete(ps.byRoute, p.route)
		dropped = p
	}
	ps.mu.Unlock()
	if dropped != nil {
		dropped.transport.CloseIdleConnections()
	}
	for old := ps.surplus(); old != nil; old = ps.surplus() {
		old.transport.CloseIdleConnections() // without the lock, because TLS writes a last message
	}
}

// surplus removes and returns the least recently used pool, if there are too many pools or idle connections.
func (ps *pools) surplus() *pool {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	idle := int(ps.conns.Load()) - ps.requests
	if ps.unused.Len() == 0 || ps.unused.Len() <= maxUnusedPools && idle <= ps.o.MaxConnections {
		return nil
	}
	p := ps.unused.Remove(ps.unused.Front()).(*pool)
	delete(ps.byRoute, p.route)
	return p
}

func (ps *pools) closeIdle() {
	ps.mu.Lock()
	all := slices.Collect(maps.Values(ps.byRoute))
	ps.mu.Unlock()
	for _, p := range all {
		p.transport.CloseIdleConnections()
	}
}

func (ps *pools) newPool(r route) *pool {
	p := &pool{route: r}
	conns, turns := ps.o.MaxConnections, ps.o.PerServer
	if r.stranger {
		turns = cmp.Or(turns, perStranger)
	}
	if turns > 0 {
		p.turns = make(chan struct{}, turns)
		conns = min(conns, turns) // a dial can outlast its request
	}
	// The transport adds its protocols.
	encryption := &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: ps.o.Roots, ServerName: r.server.host}
	if r.identified {
		certificate := ps.o.Certificates[r.server]
		// Certificates would leave it out in silence if the server does not name its issuer.
		encryption.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return &certificate, nil
		}
	}
	plain := ps.counted(ps.o.dialer(r))
	secure := &tlsDialer{open: encrypted(plain, encryption)}
	p.transport = &http.Transport{
		Proxy:                  p.beforeTry, // it returns no proxy, whatever the environment says
		DialContext:            plain,
		DialTLSContext:         secure.dial,
		TLSClientConfig:        encryption,
		ForceAttemptHTTP2:      true,
		HTTP2:                  &http.HTTP2Config{SendPingTimeout: pingAfter, PingTimeout: connectTimeout},
		MaxIdleConnsPerHost:    conns,
		MaxConnsPerHost:        conns,
		IdleConnTimeout:        idleTimeout,
		MaxResponseHeaderBytes: maxResponseHeader,
	}
	return p
}

// counted keeps ps.conns up to date.
func (ps *pools) counted(dial dialFunc) dialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		ps.conns.Add(1)
		return &watchedConn{Conn: conn, closed: sync.OnceFunc(func() { ps.conns.Add(-1) })}, nil
	}
}

type watchedConn struct {
	net.Conn
	closed func()
}

// Close implements net.Conn.
func (c *watchedConn) Close() error {
	c.closed()
	return c.Conn.Close()
}

type watchedBody struct {
	io.ReadCloser
	once   sync.Once
	closed func()
}

// Close implements io.Closer.
func (b *watchedBody) Close() error {
	defer b.once.Do(b.closed)
	return b.ReadCloser.Close()
}
