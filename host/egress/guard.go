package egress

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"strings"
)

// guard is a transport that checks every request before it is sent, including those that follow a
// redirect.
type guard struct{ c *Client }

// send sends a request. Only if the response is a redirect does net/http's client take over. It
// would copy every request, and most need no redirect.
func (c *Client) send(req *http.Request) (*http.Response, error) {
	res, err := guard{c}.RoundTrip(req)
	if err != nil || res.StatusCode/100 != 3 {
		return res, err
	}
	follow := http.Client{Transport: &answered{guard{c}, res}, CheckRedirect: checkRedirect}
	return follow.Do(req)
}

// answered is a guard that already has the response to the first request.
type answered struct { // nil after it was returned
	guard
	first *http.Response // nil once it was given
}

// RoundTrip implements http.RoundTripper. It is not called concurrently.
func (a *answered) RoundTrip(req *http.Request) (*http.Response, error) {
	if a.first == nil {
		return a.guard.RoundTrip(req)
	}
	first := a.first
	a.first = nil
	return first, nil
}

// RoundTrip implements http.RoundTripper.
func (g guard) RoundTrip(req *http.Request) (*http.Response, error) {
	out, err := g.c.guarded(req)
	if err != nil {
		if req.Body != nil {
			err = errors.Join(err, req.Body.Close())
		}
		return nil, err
	}
	out, tries := countTries(out)
	if out.URL.Scheme == "https" {
		var wait connWait
		defer wait.end()
		out = out.WithContext(wait.watch(out.Context()))
	}
	res, err := g.c.roundTrip(out, tries)
	if err != nil {
		return nil, err
	}
	// Check Location here: the client's own error for a bad one would repeat it.
	if location := res.Header.Get("Location"); location != "" && res.StatusCode/100 == 3 {
		if _, err := url.Parse(location); err != nil {
			return nil, errors.Join(fmt.Errorf("%w: %s redirects to an invalid URL", ErrUnavailable, out.URL.Host), res.Body.Close())
		}
	}
	return res, nil
}

// guarded returns the request as it must be sent, or an error if it is not allowed.
func (c *Client) guarded(req *http.Request) (*http.Request, error) {
	u := *req.URL
	server, err := canonical(&u)
	if err != nil {
		return nil, err
	}
	if !c.allowed(server) {
		return nil, fmt.Errorf("%w: %s is not in http.allow", ErrNotGranted, server)
	}
	// Names are checked when they are dialled. An address must be checked here too, since a
	// connection to it may be open already.
	if addr, literal := server.Addr(); literal {
		if err := c.o.check(addr); err != nil {
			return nil, err
		}
	}
	injected := c.o.Inject[server]
	if len(injected) == 0 && u == *req.URL && u.Host == req.Host {
		return req, nil // nothing to change
	}
	out := req.WithContext(req.Context()) // a copy, since the client keeps using req
	out.URL, out.Host = &u, u.Host
	if len(injected) > 0 {
		out.Header = req.Header.Clone()
		for name, value := range injected {
			maps.DeleteFunc(out.Header, func(guest string, _ []string) bool { return sameToServers(guest, name) })
			if req.Response == nil { // not after a redirect
				out.Header.Set(name, value)
			}
		}
	}
	return out, nil
}

// sameToServers reports whether a server may treat two header names as the same one. Many turn
// X-Key, X_Key and X.Key into the same variable, so a guest could pretend to be the host. Therefore
// only letters and digits are compared.
func sameToServers(a, b string) bool {
	for {
		a, b = strings.TrimLeftFunc(a, isSign), strings.TrimLeftFunc(b, isSign)
		if a == "" || b == "" {
			return a == b
		}
		if !strings.EqualFold(a[:1], b[:1]) {
			return false
		}
		a, b = a[1:], b[1:]
	}
}

func isSign(r rune) bool {
	return !('a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9')
}

func (c *Client) allowed(server Target) bool {
	for _, t := range c.o.Allow {
		if t.Allows(server) {
			return true
		}
	}
	return false
}

// credentials are headers of the guest that must not be sent to another server after a redirect.
var credentials = []string{"Authorization", "Cookie", "Cookie2", "Www-Authenticate"}

// checkRedirect decides whether to follow a redirect. The guard checks its target afterwards.
func checkRedirect(req *http.Request, via []*http.Request) error {
	last := via[len(via)-1]
	switch {
	case len(via) > maxRedirects:
		return fmt.Errorf("%w: more than %d redirects", ErrUnavailable, maxRedirects)
	case last.URL.Scheme == "https" && req.URL.Scheme != "https":
		return fmt.Errorf("%w: a redirect from https to %.10q", ErrNotGranted, req.URL.Scheme)
	}
	req.Header.Del("Referer") // the previous URL may contain secrets
	for _, before := range via {
		if before.URL.Scheme != req.URL.Scheme || before.URL.Host != req.URL.Host {
			for _, name := range credentials {
				req.Header.Del(name)
			}
		}
	}
	return nil
}
