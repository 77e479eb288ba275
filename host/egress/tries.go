package egress

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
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

// countTries adds a counter to a request that net/http may send again (see http.Transport).
func countTries(req *http.Request) *http.Request {
	if req.Method == http.MethodPost && req.Header["Idempotency-Key"] == nil && req.Header["X-Idempotency-Key"] == nil {
		return req
	}
	tries := new(int)
	return req.WithContext(httptrace.WithClientTrace(context.WithValue(req.Context(), triesKey{}, tries), &httptrace.ClientTrace{
		GotConn: func(got httptrace.GotConnInfo) {
			if !isHTTP2(got.Conn) { // HTTP/2 only repeats a request that the server has not taken
				*tries++
			}
		},
	}))
}

func isHTTP2(conn net.Conn) bool {
	secure, ok := conn.(*tls.Conn)
	return ok && secure.ConnectionState().NegotiatedProtocol == "h2"
}

// beforeTry is the transport's Proxy function, the only one that is called before each try and can end a request.
func (c *Client) beforeTry(req *http.Request) (*url.URL, error) {
	tries, ok := req.Context().Value(triesKey{}).(*int)
	if !ok {
		return nil, nil
	}
	switch *tries {
	case idleTries:
		c.transport.CloseIdleConnections()
	case maxTries:
		return nil, errTries
	}
	return nil, nil
}
