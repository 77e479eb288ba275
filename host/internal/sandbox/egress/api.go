// Package egress makes HTTP requests for handlers. It is net/http behind a guard: a handler can
// only reach what the configuration allows, whatever the guest, a name server or a redirecting
// server says.
//
// The guard checks twice. First it brings every URL, including those of redirects, into one
// canonical form and compares it with the allowed targets. Then it checks the IP address that is
// about to be dialled. So no name, spelling or translation prefix can lead to a private network.
package egress

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"net/http"
	"net/netip"
	"time"

	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
)

// The ways in which a request can fail. Errors of Do wrap one of them. Their texts contain neither
// query strings nor injected values.
var (
	// ErrNotGranted: the configuration does not allow the target or its IP address.
	ErrNotGranted = capability.ErrNotGranted
	// ErrTooLarge: the request or the response is over a limit.
	ErrTooLarge = capability.ErrTooLarge
	// ErrUnavailable: the connection or TLS failed, or the response broke off.
	ErrUnavailable = capability.ErrUnavailable
	// ErrMalformed: the request is invalid.
	ErrMalformed = capability.ErrMalformed
	// ErrTimedOut: ctx's deadline, Options.Timeout, or the time to connect ran out.
	ErrTimedOut = capability.ErrTimedOut
)

// Request is a request as a guest asks for it.
type Request struct {
	Method, URL string
	// Header is the guest's header, in any spelling. Headers of the connection (Host,
	// Content-Length, Connection and the like) are ignored, since the host sets them. Do owns the
	// map from then on.
	Header http.Header
	// Body belongs to the caller again when Do calls Copied or returns.
	Body   []byte
	Copied func() // may be nil
	// Reserve is asked before Do takes that many more bytes for a large body. If it returns false, the request fails
	// with ErrUnavailable. It may be nil.
	Reserve func(size int) bool

	Style       Style
	NoRedirects bool // a redirect is returned like any other response
	Redirected  bool // another server has chosen the URL, so the request gets none of the host's secrets
	Peer        bool // asks for Response.Peer
	// Upload takes the place of Body if it is not nil. Length is its size, or -1. The end of ctx and
	// Close must interrupt its Read.
	Upload io.ReadCloser
	Length int64
	// Stream allows a Response with a Rest. A body of up to Ahead bytes is still read whole. If Ahead is negative,
	// the Response comes with its headers, however small its body is.
	Stream bool
	Ahead  int
}

// Response is a server's response.
type Response struct {
	Status int // at least 200
	// Header has canonical names.
	Header http.Header
	Body   []byte
	// Rest is nil unless the body goes on. Close it. It ends with the ctx of Do, and has the same errors.
	Rest     io.ReadCloser
	Location string // the URL that redirects have led to, or ""
	Reason   string // the text after the status, unless it is the usual one
	Peer     string // the server's address and port; "" if the client has a proxy
}

// Options configures a Client. The zero value allows no request.
type Options struct {
	Allow []Target
	// Private are the private networks that may be reached. CheckPrivate must accept them.
	Private []netip.Prefix
	// Inject are headers that the client adds for certain targets. The guest can neither see nor
	// set them. Target.CheckInject must accept the targets.
	Inject map[Target]map[string]string
	Roots  *x509.CertPool // trusted certificates; nil: the system's
	// MaxRequest and MaxResponse limit the size of bodies, in bytes. The response's size counts
	// after decompression. Default: 8 MiB.
	MaxRequest, MaxResponse int
	// MaxUpload and MaxDownload do the same for bodies that stream. Default: MaxRequest and MaxResponse.
	MaxUpload, MaxDownload int64
	Timeout                time.Duration // of one request with its redirects; 0: only ctx's deadline
	MaxConnections         int           // to one server, and idle ones in all; default: 10000
	Resolver               *net.Resolver // nil: the system's
	// OnCall is called after each request. result is the class of the status ("2xx" to "5xx"),
	// "refused" if the request was not granted or malformed, or "failed". May be nil.
	OnCall func(result string)
	// PerServer limits the requests in flight to one server. 0: 100 if only "*" allows the server, else no limit.
	PerServer int
	// Certificates are the client's own, for certain targets. Target.CheckInject must accept the targets.
	Certificates map[Target]tls.Certificate
	Proxy        *Proxy // nil: none
	Signer       Signer // nil: none
}

// Signer signs some requests with credentials that the guest must not see. Its methods are called concurrently.
type Signer interface {
	// Signs reports whether a request asks for a signature and may have it. Its server then need not be in
	// Options.Allow. An error refuses the request.
	Signs(req *http.Request, server Target) (bool, error)
	// Sign changes such a request. hide takes the credentials out of its response, and closes the body if it fails.
	Sign(req *http.Request) (hide func(*http.Response) error, err error)
}

func (o Options) withDefaults() Options {
	def := func(v *int, d int) {
		if *v <= 0 {
			*v = d
		}
	}
	def(&o.MaxRequest, 8<<20)
	def(&o.MaxResponse, 8<<20)
	o.MaxUpload = cmp.Or(o.MaxUpload, int64(o.MaxRequest))
	o.MaxDownload = cmp.Or(o.MaxDownload, int64(o.MaxResponse))
	def(&o.MaxConnections, 10000)
	if o.OnCall == nil {
		o.OnCall = func(string) {}
	}
	return o
}
