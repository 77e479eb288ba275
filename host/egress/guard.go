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
	res, err := g.c.sendGuarded(req)
	if err != nil {
		return nil, err
	}
	// Check Location here: the client's own error for a bad one would repeat it.
	if location := res.Header.Get("Location"); location != "" && res.StatusCode/100 == 3 {
		if _, err := url.Parse(location); err != nil {
			return nil, errors.Join(fmt.Errorf("%w: %s redirects to an invalid URL", ErrUnavailable, req.URL.Host), res.Body.Close())
		}
	}
	return res, nil
}

// sendGuarded sends a request if it is allowed, with the secrets that the host has for its server.
func (c *Client) sendGuarded(req *http.Request) (*http.Response, error) {
	u := *req.URL
	server, err := canonical(&u)
	if err != nil {
		return nil, unsent(req, err)
	}
	r, signed, err := c.routeOf(req, server)
	if err != nil {
		return nil, unsent(req, err)
	}
	injected := c.o.Inject[server]
	if r.stranger {
		injected = nil
	}
	if len(injected) > 0 || signed || u != *req.URL || u.Host != req.Host {
		req = req.Clone(req.Context()) // the caller keeps using its own
		req.URL, req.Host = &u, u.Host
	}
	for name, value := range injected {
		maps.DeleteFunc(req.Header, func(guest string, _ []string) bool { return sameToServers(guest, name) })
		if req.Response == nil { // not after a redirect
			req.Header.Set(name, value)
		}
	}
	if signed {
		return c.sendSigned(req, r)
	}
	return c.pools.roundTrip(req, r)
}

func (c *Client) sendSigned(req *http.Request, r route) (*http.Response, error) {
	hide, err := c.o.Signer.Sign(req)
	if err != nil {
		return nil, unsent(req, err)
	}
	res, err := c.pools.roundTrip(req, r)
	if err != nil {
		return nil, err
	}
	if err := hide(res); err != nil {
		return nil, err
	}
	return res, nil
}

// unsent closes the body of a request that err keeps from being sent, as a RoundTripper must.
func unsent(req *http.Request, err error) error {
	if req.Body == nil {
		return err
	}
	return errors.Join(err, req.Body.Close())
}

// routeOf returns how a request reaches its server, or an error if it must not.
func (c *Client) routeOf(req *http.Request, server Target) (r route, signed bool, err error) {
	if c.o.Signer != nil {
		if signed, err = c.o.Signer.Signs(req, server); err != nil {
			return r, false, err
		}
	}
	r = route{server: server, stranger: !signed && !server.NamedIn(c.o.Allow)}
	if r.stranger && !c.allowed(server) {
		return r, false, fmt.Errorf("%w: %s is not in http.allow", ErrNotGranted, server)
	}
	_, certified := c.o.Certificates[server]
	r.identified = certified && !r.stranger && !redirectedByOther(req, server)
	// Names are checked when they are dialled. An address is checked here, since a proxy gets it as it is.
	if addr, literal := server.Addr(); literal {
		err = c.o.networksOf(r).check(addr)
	}
	return r, signed, err
}

// redirectedByOther reports whether another server had a say in the request's URL.
func redirectedByOther(req *http.Request, server Target) bool {
	for res := req.Response; res != nil; res = res.Request.Response {
		if res.Request.URL.Scheme != server.scheme || res.Request.URL.Host != server.hostPort() {
			return true
		}
	}
	return false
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
