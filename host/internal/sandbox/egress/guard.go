package egress

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
)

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
			req.Header[hiddenName(name)] = []string{value}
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
	return slices.ContainsFunc(c.o.Allow, func(t Target) bool { return t.Allows(server) })
}
