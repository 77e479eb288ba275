// Package guesthttp lets net/http, and client libraries that are built on it, send requests through the host:
//
//	import _ "handler/guesthand/guesthttp"
//
// In a module, every [http.Transport] then uses the host, also one that a library makes for itself. The host makes the
// connections, so a transport's trusted certificates have no effect. A dialer's Control is called only if the URL has an
// IP address; the log warns of a dialer that is skipped.
//
// Outside of a module the import does nothing. In a test, guesthandtest diverts the transports itself.
//
// It is a package of its own because net/http makes a module some megabytes larger.
package guesthttp

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/netip"
	"strconv"
	"strings"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
)

// Transport is an [http.RoundTripper] that sends requests through the host. Bodies stream.
type Transport struct{}

// RoundTrip implements [http.RoundTripper]. Its errors are a [guesthand.HostError], the context's or the body's.
func (Transport) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Body != nil {
		defer r.Body.Close()
	}
	small, upload, err := requestBody(r)
	if err != nil {
		return nil, err
	}
	header := map[string]string{} // made here, so that it stays on the stack
	joinHeader(header, r.Header)
	if upload != nil && r.ContentLength > 0 {
		header["Content-Length"] = strconv.FormatInt(r.ContentLength, 10)
	}
	out := guesthand.Request{Method: r.Method, URL: target(r), Header: header, Body: small, NoRedirects: true}
	trace := httptrace.ContextClientTrace(r.Context())
	out.Peer = trace != nil && trace.GotConn != nil
	in, body, err := fetch(r.Context(), out, upload)
	if err != nil {
		return nil, errors.Unwrap(err) // the client adds method and URL itself
	}
	if out.Peer {
		reportConnection(trace, in.Peer)
	}
	return &http.Response{
		Status: strconv.Itoa(in.Status) + " " + http.StatusText(in.Status), StatusCode: in.Status,
		Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1,
		Header: in.Headers, Body: body, ContentLength: length(r, in, body), Request: r,
	}, nil
}

// reportConnection tells a trace which server has answered. Senders of webhooks store that address.
func reportConnection(trace *httptrace.ClientTrace, peer string) {
	address, err := netip.ParseAddrPort(peer)
	if err != nil { // the host does not know it
		return
	}
	if trace.GetConn != nil {
		trace.GetConn(peer)
	}
	trace.GotConn(httptrace.GotConnInfo{Conn: &hostConn{remote: net.TCPAddrFromAddrPort(address)}})
}

// hostConn stands for the host's connection. Reading and writing fail.
type hostConn struct {
	net.IPConn
	remote net.Addr
}

func (c *hostConn) RemoteAddr() net.Addr { return c.remote }
func (c *hostConn) LocalAddr() net.Addr  { return new(net.TCPAddr) }

// Route returns a copy of t that also uses the host if its RoundTrip is called directly, and not by a client or through an
// interface. Give it to libraries that do so. A clone of the copy needs Route again.
func Route(t *http.Transport) *http.Transport {
	t = t.Clone()
	route(t)
	return t
}

// rehearsing is true only while the module starts.
var rehearsing bool

func fetch(ctx context.Context, r guesthand.Request, upload io.Reader) (*guesthand.Response, io.ReadCloser, error) {
	if rehearsing {
		return &guesthand.Response{Status: http.StatusOK}, http.NoBody, nil
	}
	return guesthand.FetchStream(ctx, r, upload)
}

// target returns a request's URL for the host.
func target(r *http.Request) string {
	url := *r.URL
	url.User = nil // the client has put it into the Authorization header
	if strings.HasPrefix(url.Opaque, "/") && !strings.HasPrefix(url.Opaque, "//") {
		url.Opaque = "//" + url.Host + url.Opaque
	}
	return url.String()
}

// joinHeader gives each name one value.
func joinHeader(to map[string]string, from http.Header) {
	for name, values := range from {
		between := ", "
		if len(values) > 1 && strings.EqualFold(name, "Cookie") {
			between = "; "
		}
		to[name] = strings.Join(values, between)
	}
}

// smallBody is the size up to which a body goes with its request.
const smallBody = 512 << 10

// requestBody returns a body's bytes if it is known to be small, and a reader otherwise.
func requestBody(r *http.Request) (small []byte, upload io.Reader, err error) {
	switch {
	case r.Body == nil || r.Body == http.NoBody:
	case r.ContentLength <= 0:
		upload = r.Body
	case r.ContentLength > smallBody:
		upload = &exactly{r.Body, r.ContentLength}
	default:
		small, err = (&exactly{r.Body, r.ContentLength}).all()
	}
	return small, upload, err
}

// exactly fails if a body does not have its stated length.
type exactly struct {
	body io.ReadCloser // as the request has it: a conversion would search Go's method tables
	left int64
}

func (e *exactly) Read(p []byte) (int, error) {
	n, err := e.body.Read(p)
	e.left -= int64(n)
	if e.left < 0 || e.left > 0 && err == io.EOF {
		return 0, errors.New("its size is not the request's ContentLength")
	}
	return n, err
}

func (e *exactly) all() ([]byte, error) {
	b := make([]byte, 0, e.left+1) // one more, to find the end
	for {
		n, err := e.Read(b[len(b):cap(b)])
		b = b[:len(b)+n]
		if err == io.EOF {
			return b, nil
		}
		if err != nil {
			return nil, fmt.Errorf("read the request's body: %w", err)
		}
	}
}

// length returns the size of a whole body. For HEAD and for streams it is the size that the server states, or -1.
func length(r *http.Request, in *guesthand.Response, body io.ReadCloser) int64 {
	if whole, ok := body.(interface{ Size() int64 }); ok && r.Method != http.MethodHead {
		return whole.Size()
	}
	n, err := strconv.ParseUint(http.Header(in.Headers).Get("Content-Length"), 10, 63)
	if err != nil {
		return -1
	}
	return int64(n)
}
