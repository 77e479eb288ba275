package config

import (
	"crypto/x509"
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/guesthand/guesthand/host/egress"
	"github.com/guesthand/guesthand/host/saved"
)

// HTTP is a handler's http table: the servers that it may send requests to.
type HTTP struct {
	Allow   []egress.Target
	Private []netip.Prefix // allow_private
	// Inject has the headers that the host adds to requests.
	Inject      map[egress.Target]Secrets
	Roots       string // a PEM file of certificates that are trusted beside the system's, or ""
	Request     int    // largest request body, in bytes
	Response    int    // largest response body, in bytes
	Calls       int    // requests in one run
	Connections int    // to one server
	Timeout     time.Duration
	// PEM is the content of Roots. It is here so that Diff sees a change of the file.
	PEM string
}

// Pool returns the trusted certificates: the system's and those of Roots. nil means the system's only.
func (h HTTP) Pool() *x509.CertPool {
	if h.PEM == "" {
		return nil
	}
	pool, err := x509.SystemCertPool()
	if err != nil { // some container images have no certificates
		pool = x509.NewCertPool()
	}
	pool.AppendCertsFromPEM([]byte(h.PEM))
	return pool
}

// DefaultHTTP returns the defaults of an http table. They allow no server.
func DefaultHTTP() HTTP {
	return HTTP{Request: 8 << 20, Response: 8 << 20, Calls: 100, Connections: maxConcurrency}
}

// httpGrants reads http = { ... }.
func httpGrants(p **HTTP) setter {
	return func(n node) {
		h := DefaultHTTP()
		given := n.table(fields{
			"allow":         list(&h.Allow, "api.example.com", egress.ParseTarget),
			"allow_private": list(&h.Private, "10.0.0.0/8", privateNetwork),
			"inject":        h.injections,
			"roots":         h.roots,
			"request":       size(&h.Request, 1, maxBytes),
			"response":      size(&h.Response, 1, maxBytes),
			"calls":         integer(&h.Calls, 1, 10000),
			"connections":   integer(&h.Connections, 1, maxConcurrency),
			"timeout":       optional(&h.Timeout, duration(&h.Timeout)),
		})
		if _, table := n.v.(map[string]any); table && !given["allow"] {
			n.fail(`has no allow, so it allows nothing; write allow = ["api.example.com"], or remove it`)
		}
		h.checkLiterals(n)
		h.checkInjections(n)
		*p = &h
	}
}

// privateNetwork parses a network or a single address.
func privateNetwork(s string) (netip.Prefix, error) {
	network, err := netip.ParsePrefix(s)
	if err != nil {
		addr, err := netip.ParseAddr(s)
		if err != nil {
			return netip.Prefix{}, fmt.Errorf("is not a network; write one such as 10.0.0.0/8")
		}
		network = netip.PrefixFrom(addr, addr.BitLen())
	}
	return network, egress.CheckPrivate(network)
}

// checkLiterals refuses IP addresses in allow that every request to them would be refused for.
func (h *HTTP) checkLiterals(n node) {
	o := egress.Options{Private: h.Private}
	for _, t := range h.Allow {
		addr, literal := t.Addr()
		if !literal {
			continue
		}
		if reason := o.Refuses(addr); reason != "" {
			n.key("allow").fail("%q cannot be reached: %s", t, reason)
		}
	}
}

// injections reads inject = { "api.example.com" = { Authorization = "env:NAME" } }.
func (h *HTTP) injections(n node) {
	h.Inject = map[egress.Target]Secrets{}
	for _, child := range n.children() {
		t, err := egress.ParseTarget(child.name())
		if err == nil {
			err = t.CheckInject()
		}
		if err != nil {
			child.fail("%q %v", child.name(), err)
			continue
		}
		if _, twice := h.Inject[t]; twice {
			child.fail("is %s again; write all its headers in one table", t)
			continue
		}
		h.Inject[t] = injectedHeaders(child)
	}
}

func injectedHeaders(n node) Secrets {
	headers := Secrets{}
	for _, child := range n.children() {
		var value string
		secret(&value)(child)
		name := http.CanonicalHeaderKey(child.name())
		_, twice := headers[name]
		switch {
		case !egress.ValidHeaderName(child.name()):
			child.fail("is not a header that can be added; write one such as Authorization")
		case twice:
			child.fail("is written twice; upper and lower case make no difference")
		case !egress.ValidHeaderValue(value):
			child.fail("its value has a line break or another control character, which HTTP does not allow in headers")
		case value != "":
			headers[name] = value
		}
	}
	return headers
}

// checkInjections refuses secrets for hosts that are not in allow.
func (h *HTTP) checkInjections(n node) {
	if len(h.Allow) == 0 {
		return // already reported
	}
	for _, t := range slices.SortedFunc(maps.Keys(h.Inject), compareTargets) {
		if !slices.ContainsFunc(h.Allow, func(a egress.Target) bool { return a.Allows(t) }) {
			n.key("inject").fail("%s is not in allow, so handlers cannot reach it; add it there", t)
		}
	}
}

// Injected returns the values of all headers that the host adds to the handler's calls, each under a name of its own.
func (h *Handler) Injected() Secrets {
	all := Secrets{}
	if h.HTTP == nil {
		return all
	}
	for target, headers := range h.HTTP.Inject {
		for name, value := range headers {
			all[name+" for "+target.String()] = value
		}
	}
	return all
}

func compareTargets(a, b egress.Target) int { return strings.Compare(a.String(), b.String()) }

// maxRoots is the largest size of Roots, in bytes. All certificates of a system fit.
const maxRoots = 4 << 20

func (h *HTTP) roots(n node) {
	path(&h.Roots, "ca.pem")(n)
	if h.Roots == "" {
		return
	}
	data, err := readSmall(h.Roots, maxRoots)
	if err != nil {
		n.fail("%v", err)
		return
	}
	switch data, err := saved.PEM(data); {
	case err != nil:
		n.fail("%s %v", h.Roots, err)
	case !x509.NewCertPool().AppendCertsFromPEM(data):
		n.fail("%s has no certificates; it must be a PEM file", h.Roots)
	default:
		h.PEM = string(data)
	}
}
