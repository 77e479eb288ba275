package egress

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"sync/atomic"
)

// If a connection that was used before breaks without an answer, net/http sends an idempotent request again, on one
// idle connection after another. So a request that crashes its server could be sent thousands of times.
const (
	// After idleTries, the client closes its idle connections, because they may all be dead.
	idleTries = 2
	maxTries  = 4
)

var errTries = errors.New("the server closed one connection after another without an answer")

type triesKey struct{}

// tries is what is known of the connections that a request got.
type tries struct {
	n         int         // net/http may send a request again (see http.Transport)
	reused    atomic.Bool // the last connection had served before
	connected atomic.Bool
	conn      net.Conn // the last one
	trace     httptrace.ClientTrace
}

// countTries returns a request that notes its connections.
func countTries(req *http.Request) (*http.Request, *tries) {
	t := new(tries)
	t.trace.GotConn = func(got httptrace.GotConnInfo) {
		t.connected.Store(true)
		t.reused.Store(got.Reused)
		t.conn = got.Conn
		if !isHTTP2(got.Conn) { // HTTP/2 only repeats a request that the server has not taken
			t.n++
		}
	}
	return req.WithContext(httptrace.WithClientTrace(context.WithValue(req.Context(), triesKey{}, t), &t.trace)), t
}

// peerOf returns the address from which a response has come.
func peerOf(res *http.Response) string {
	if t, ok := res.Request.Context().Value(triesKey{}).(*tries); ok && t.conn != nil {
		return t.conn.RemoteAddr().String()
	}
	return ""
}

func isHTTP2(conn net.Conn) bool {
	secure, ok := conn.(*tls.Conn)
	return ok && secure.ConnectionState().NegotiatedProtocol == "h2"
}

// beforeTry is the transport's Proxy function, the only one that is called before each try and can end a request.
func (p *pool) beforeTry(req *http.Request) (*url.URL, error) {
	t, ok := req.Context().Value(triesKey{}).(*tries)
	if !ok {
		return nil, nil
	}
	switch t.n {
	case idleTries:
		p.transport.CloseIdleConnections()
	case maxTries:
		return nil, errTries
	}
	return nil, nil
}
