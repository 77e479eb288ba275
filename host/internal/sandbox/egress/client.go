package egress

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/syserr"
)

// Fixed limits.
const (
	maxHeaders        = 100       // lines of a request
	maxHeaderBytes    = 64 << 10  // in bytes, of a request
	maxResponseHeader = 128 << 10 // in bytes, of each response, including redirects and 1xx
	smallBody         = 64 << 10  // in bytes; larger bodies need Request.Reserve
	connectTimeout    = 10 * time.Second
	idleTimeout       = 60 * time.Second
	pingAfter         = 30 * time.Second // silence on an HTTP/2 connection before a ping
)

// userAgent is sent if the guest sets none. Do not change the slice: all requests share it.
var userAgent = []string{"guesthand"}

// Client makes the requests of one handler. Its methods may be called concurrently.
type Client struct {
	o     Options
	pools pools
	scrub *strings.Replacer // removes injected values from errors
}

// New returns a client. Close it to release its connections.
func New(o Options) *Client {
	c := &Client{o: o.withDefaults(), scrub: scrubber(o.Inject)}
	c.pools = pools{o: &c.o, byRoute: map[route]*pool{}}
	return c
}

// Close closes idle connections. A connection in use is closed when its request is over.
func (c *Client) Close() { c.pools.closeIdle() }

// Do makes a request and follows redirects. It returns at the latest when ctx ends. Any status is a
// success.
func (c *Client) Do(ctx context.Context, r Request) (*Response, error) {
	response, err := c.do(ctx, r)
	switch {
	case err == nil:
		c.o.OnCall(string('0'+byte(min(response.Status/100, 5))) + "xx")
	case errors.Is(err, ErrNotGranted), errors.Is(err, ErrMalformed):
		c.o.OnCall("refused")
	default:
		c.o.OnCall("failed")
	}
	return response, err
}

func (c *Client) do(ctx context.Context, r Request) (*Response, error) {
	req, err := c.request(ctx, r)
	if err != nil {
		return nil, err
	}
	if r.Copied != nil {
		r.Copied()
	}
	cancel := context.CancelFunc(func() {})
	if c.o.Timeout > 0 {
		ctx, cancel = context.WithTimeout(ctx, c.o.Timeout)
		req = req.WithContext(ctx)
		if r.Upload != nil { // net/http does not return while it waits for the body
			context.AfterFunc(ctx, func() { r.Upload.Close() })
		}
	}
	response, err := c.exchange(req, &r)
	if err == nil && response.Rest != nil {
		response.Rest = &restOfBody{c, response.Rest, ctx.Err, cancel}
		return response, nil
	}
	defer cancel()
	if ctx.Err() != nil && (err == nil || r.Upload != nil) { // it may have cut either body short
		err = ctx.Err()
	}
	if err != nil {
		return nil, c.failure(err)
	}
	return response, nil
}

// exchange sends a request, and reads the response as far as r asks for it.
func (c *Client) exchange(req *http.Request, r *Request) (*Response, error) {
	decodes := r.Style.negotiate(req)
	res, location, err := c.send(req, r)
	if err != nil {
		return nil, err
	}
	response := &Response{Status: res.StatusCode, Header: res.Header, Location: location}
	if r.Peer && c.o.Proxy == nil {
		response.Peer = peerOf(res)
	}
	_, reason, _ := strings.Cut(res.Status, " ")
	if reason != http.StatusText(res.StatusCode) && ValidHeaderValue(reason) {
		response.Reason = reason
	}
	if res.StatusCode < http.StatusOK { // a protocol switch, or nonsense below 100
		err = fmt.Errorf("%w: %s answered with status %d", ErrUnavailable, res.Request.URL.Host, res.StatusCode)
	} else if decodes {
		err = decode(req.Context(), res)
	}
	if err == nil {
		response.Body, response.Rest, err = c.responseBody(res, r)
	}
	if response.Rest == nil {
		res.Body.Close()
	}
	return response, err
}

// request turns the guest's request into one of net/http. The guard then decides whether to send
// it.
func (c *Client) request(ctx context.Context, r Request) (*http.Request, error) {
	switch {
	case !isToken(r.Method):
		return nil, fmt.Errorf("%w: %.20q is not a method", ErrMalformed, r.Method)
	case slices.ContainsFunc(noMethods, func(m string) bool { return strings.EqualFold(m, r.Method) }):
		return nil, fmt.Errorf("%w: handlers may not use the method %s", ErrMalformed, r.Method)
	case len(r.URL) > maxURL:
		return nil, fmt.Errorf("%w: the URL is over %d bytes", ErrTooLarge, maxURL)
	case len(r.Body) > c.o.MaxRequest:
		return nil, fmt.Errorf("%w: the body of %d bytes is over %d (http.request)", ErrTooLarge, len(r.Body), c.o.MaxRequest)
	}
	header, err := requestHeader(r.Header)
	if err != nil {
		return nil, err
	}
	hideForeignKeys(ctx, header)
	u, err := r.Style.parse(r.URL, nil)
	if err != nil {
		return nil, err
	}
	req := (&http.Request{Method: r.Method, URL: u, Host: u.Host, Header: header}).WithContext(ctx)
	if r.Redirected {
		req.Response = &http.Response{Request: &http.Request{URL: new(url.URL)}}
	}
	return req, c.requestBody(req, &r)
}

// noMethods are not allowed: their response repeats the request with injected headers, or they open
// a tunnel.
var noMethods = []string{http.MethodTrace, "TRACK", http.MethodConnect}

// ofConnection are the headers that only the host may set.
var ofConnection = []string{"Connection", "Content-Length", "Expect", "Host", "HTTP2-Settings", "Keep-Alive",
	"Proxy-Authenticate", "Proxy-Authorization", "Proxy-Connection", "TE", "Trailer", "Transfer-Encoding", "Upgrade"}

// hostsHeader reports whether a server may mistake the guest's header for one of those.
func hostsHeader(name string) bool {
	return slices.ContainsFunc(ofConnection, func(own string) bool { return sameToServers(name, own) })
}

// requestHeader returns the guest's header with canonical names and without the headers that only
// the host may set. If the guest's map is already like that, which is usual, it returns that map.
func requestHeader(guest http.Header) (http.Header, error) {
	inOrder, count, size := guest != nil, 0, 0
	for name, values := range guest {
		if !isToken(name) {
			return nil, fmt.Errorf("%w: %.40q is not a header name", ErrMalformed, name)
		}
		canonical := http.CanonicalHeaderKey(name)
		inOrder = inOrder && canonical == name && !hostsHeader(name)
		for _, value := range values {
			count, size = count+1, size+len(name)+len(value)
			switch {
			case !ValidHeaderValue(value):
				return nil, fmt.Errorf("%w: invalid value of header %.40q", ErrMalformed, name)
			case count > maxHeaders || size > maxHeaderBytes:
				return nil, fmt.Errorf("%w: more than %d headers, or than %d bytes of them", ErrTooLarge, maxHeaders, maxHeaderBytes)
			}
		}
	}
	header := guest
	if !inOrder {
		header = make(http.Header, len(guest)+1)
		for name, values := range guest {
			if canonical := http.CanonicalHeaderKey(name); !hostsHeader(canonical) {
				header[canonical] = append(header[canonical], values...)
			}
		}
	}
	if _, own := header["User-Agent"]; !own {
		header["User-Agent"] = userAgent
	}
	return header, nil
}

// ValidHeaderName reports whether a header of that name can be injected.
func ValidHeaderName(name string) bool {
	return isToken(name) && !hostsHeader(http.CanonicalHeaderKey(name))
}

// ValidHeaderValue reports whether HTTP can carry the value: it must not have control characters,
// except for tabs.
func ValidHeaderValue(value string) bool {
	for _, c := range []byte(value) {
		if c < ' ' && c != '\t' || c == 0x7f {
			return false
		}
	}
	return true
}

// isToken reports whether s is a token in the sense of RFC 9110, like a method or a header's name.
func isToken(s string) bool {
	for _, c := range []byte(s) {
		letter := c|0x20 >= 'a' && c|0x20 <= 'z' || c >= '0' && c <= '9'
		if !letter && c != '-' && !strings.ContainsRune("!#$%&'*+.^_`|~", rune(c)) {
			return false
		}
	}
	return s != ""
}

// scrubber returns a replacer that removes injected values from a text. It also removes their
// quoted forms and their single words, since the secret part of "Bearer x" is x.
func scrubber(inject map[Target]map[string]string) *strings.Replacer {
	var pairs []string
	for _, headers := range inject {
		for _, value := range headers {
			for _, s := range append([]string{value}, strings.Fields(value)...) {
				if s == value || len(s) >= minScrubbed {
					quoted := strconv.Quote(s)
					pairs = append(pairs, s, redacted, quoted[1:len(quoted)-1], redacted)
				}
			}
		}
	}
	return strings.NewReplacer(pairs...)
}

const (
	redacted    = "[redacted]"
	minScrubbed = 6 // letters; shorter words occur in any text
)

// failure returns err as one of this package's errors, without URLs and injected values.
func (c *Client) failure(err error) error {
	var of *url.Error
	if errors.As(err, &of) {
		err = of.Err
	}
	for _, known := range []error{ErrNotGranted, ErrTooLarge, ErrMalformed, ErrUnavailable} {
		if errors.Is(err, known) {
			return err
		}
	}
	if err == context.DeadlineExceeded && c.o.Timeout > 0 { //nolint:errorlint // a wrapped one names its cause
		return fmt.Errorf("%w: the server's answer was not complete in time (http.timeout is %s)", ErrTimedOut, c.o.Timeout)
	}
	err = syserr.Portable(err)
	kind := ErrUnavailable
	var timeout net.Error
	if errors.As(err, &timeout) && timeout.Timeout() || errors.Is(err, context.DeadlineExceeded) {
		kind = ErrTimedOut
	}
	// The text may repeat something that the server said.
	return fmt.Errorf("%w: %s", kind, c.scrub.Replace(err.Error()))
}
