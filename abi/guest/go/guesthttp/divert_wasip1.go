//go:build wasip1

package guesthttp

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"time"
	"unsafe"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
	"github.com/guesthand/guesthand/abi/guest/go/internal/names"
)

// Libraries such as AWS's make their own http.Transport, and net/http has no hook that reaches those. But clients call
// it through the interface RoundTripper, and all of a module's memory is writable. So divert replaces that one method
// in the interface's table. A client also needs no goroutine for its Timeout if it has an http.Transport.
func divert() {
	theirs, ours := tableOf((*http.Transport)(nil)), tableOf((*diverted)(nil))
	if theirs == nil || ours == nil {
		guesthand.Logf(guesthand.LevelWarn, "with this version of Go, each HTTP client needs a guesthttp.Transport")
		http.DefaultTransport = Transport{}
		return
	}
	theirs.method = ours.method
}

func route(t *http.Transport) {
	t.Protocols = nil
	t.TLSNextProto = map[string]func(string, *tls.Conn) http.RoundTripper{} // or HTTP/2 would register for https too
	t.RegisterProtocol("http", (*diverted)(t))
	t.RegisterProtocol("https", (*diverted)(t))
}

// serveLookups leaves a resolver that another package has set.
func serveLookups() {
	if net.DefaultResolver.Dial == nil {
		names.Serve()
	}
}

// methodTable repeats ITab of Go's package internal/abi.
type methodTable struct {
	_, concrete unsafe.Pointer
	_           uint32 // Hash
	method      uintptr
}

// tableOf returns nil if the layout is not the expected one.
//
//go:noinline
func tableOf(t http.RoundTripper) *methodTable {
	var plain any = t
	table := *(**methodTable)(unsafe.Pointer(&t))
	if table.concrete != *(*unsafe.Pointer)(unsafe.Pointer(&plain)) {
		return nil
	}
	return table
}

type diverted http.Transport

func (d *diverted) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL == nil || r.Header == nil || r.URL.Scheme != "https" && r.URL.Scheme != "http" {
		return (*http.Transport)(d).RoundTrip(r) // for its error, or a registered protocol
	}
	if err := d.check(r); err != nil {
		if r.Body != nil {
			err = errors.Join(err, r.Body.Close())
		}
		return nil, err
	}
	if names.Answered && r.Host != "" && r.Host != r.URL.Host {
		r = r.Clone(r.Context())
		r.Header.Set("Host", r.Host)
	}
	if d.DisableCompression && r.Header.Get("Accept-Encoding") == "" {
		r = r.Clone(r.Context())
		r.Header.Set("Accept-Encoding", "identity")
	}
	// This time begins after an upload, whose end is not known here.
	if d.ResponseHeaderTimeout <= 0 || r.ContentLength > smallBody || r.Body != nil && r.ContentLength <= 0 {
		return Transport{}.RoundTrip(r)
	}
	ctx, cancel := context.WithCancel(r.Context())
	timer := time.AfterFunc(d.ResponseHeaderTimeout, cancel)
	response, err := Transport{}.RoundTrip(r.WithContext(ctx))
	if !timer.Stop() && err != nil {
		err = guesthand.ErrTimedOut
	}
	return response, err
}

// check refuses settings whose loss would go unnoticed.
func (d *diverted) check(r *http.Request) error {
	if c := d.TLSClientConfig; c != nil && (len(c.Certificates) > 0 || c.GetClientCertificate != nil ||
		c.VerifyPeerCertificate != nil || c.VerifyConnection != nil) {
		return errors.New("the host does the TLS: set certificates in the handler's http table, not in a transport")
	}
	if err := d.checkDialer(r); err != nil {
		return err
	}
	if d.Proxy == nil {
		return nil
	}
	proxy, err := d.Proxy(r)
	if proxy != nil {
		return errors.New("the host makes the connections: set http.proxy, not a transport's Proxy or HTTPS_PROXY")
	}
	return err
}
