package config

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"iter"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"golang.org/x/net/publicsuffix"

	"github.com/guesthand/guesthand/host/internal/base/saved"
	"github.com/guesthand/guesthand/host/internal/sandbox/awssign"
	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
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
	// Upload and Download are the largest bodies that stream, in bytes.
	Upload, Download int64
	// PEM is the content of Roots. It is here so that Diff sees a change of the file.
	PEM string

	PerServer    int // requests in flight to one server; 0: the default of package egress
	Certificates map[egress.Target]Certificate
	Proxy        *Proxy         // nil: none
	AWS          *awssign.Grant // nil: the host signs nothing
}

// Certificate is a client certificate with its private key. fmt, JSON and slog do not print the key.
type Certificate struct{ pair tls.Certificate }

// TLS returns the certificate and its key.
func (c Certificate) TLS() tls.Certificate { return c.pair }

// Format implements fmt.Formatter.
func (Certificate) Format(f fmt.State, _ rune) { fmt.Fprint(f, redacted) }

// Proxy is the table http.proxy. See egress.Proxy.
type Proxy struct {
	Server   egress.Target // url
	User     string
	Password Secret
	Except   []egress.Target
	Resolves bool
}

// Format prints only the server. For verbs such as %s, fmt would show the password behind a pointer.
func (p Proxy) Format(f fmt.State, _ rune) { fmt.Fprint(f, p.Server) }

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
	return HTTP{Request: 8 << 20, Response: 8 << 20, Calls: 10_000, Connections: maxConcurrency,
		Upload: 16 << 30, Download: 16 << 30}
}

// httpGrants reads http = { ... }.
func httpGrants(p **HTTP) Setter {
	return func(n Node) {
		h := DefaultHTTP()
		given := n.Table(Fields{
			"allow":         List(&h.Allow, "api.example.com", egress.ParseTarget),
			"allow_private": List(&h.Private, "10.0.0.0/8", privateNetwork),
			"inject":        h.injections,
			"certificates":  h.certificates,
			"proxy":         h.proxy,
			"aws":           h.aws,
			"per_server":    Integer(&h.PerServer, 1, maxConcurrency),
			"roots":         certificateFile(&h.Roots, &h.PEM, "ca.pem"),
			"request":       Size(&h.Request, 1, maxBytes),
			"response":      Size(&h.Response, 1, maxBytes),
			"stream":        Size(&h.Download, 1, 1<<40),
			"calls":         Integer(&h.Calls, 1, 1_000_000),
			"connections":   Integer(&h.Connections, 1, maxConcurrency),
			"timeout":       Optional(&h.Timeout, Duration(&h.Timeout)),
		})
		if _, table := n.Value.(map[string]any); table && !given["allow"] && !given["aws"] {
			n.Fail(`has no allow, so it allows nothing; write allow = ["api.example.com"], or remove it`)
		}
		*p = &h
		h.limitStreams(given)
		if n.incomplete() {
			return
		}
		h.checkLiterals(n.Key("allow"), h.Allow...)
		if h.AWS != nil && h.AWS.Endpoint != nil {
			h.checkLiterals(n.Key("aws", "endpoint"), *h.AWS.Endpoint)
		}
		h.checkWildcards(n)
		h.checkNamed(n.Key("inject"), maps.Keys(h.Inject))
		h.checkNamed(n.Key("certificates"), maps.Keys(h.Certificates))
	}
}

// limitStreams keeps the limits that an operator has set for all bodies, unless streams have their own.
func (h *HTTP) limitStreams(given map[string]bool) {
	if given["stream"] {
		h.Upload = h.Download
		return
	}
	if given["request"] {
		h.Upload = int64(h.Request)
	}
	if given["response"] {
		h.Download = int64(h.Response)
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

// checkLiterals refuses IP addresses that every request to them would be refused for.
func (h *HTTP) checkLiterals(n Node, targets ...egress.Target) {
	o := egress.Options{Private: h.Private}
	for _, t := range targets {
		addr, literal := t.Addr()
		if !literal {
			continue
		}
		if reason := o.Refuses(addr); reason != "" {
			n.Fail("%q cannot be reached: %s", t, reason)
		}
	}
}

// checkWildcards warns of wildcards that allow more or less than they seem to.
func (h *HTTP) checkWildcards(n Node) {
	named := h.AWS != nil
	for _, t := range h.Allow {
		domain, wild := t.Wildcard()
		named = named || !wild || domain != ""
		if suffix, icann := publicsuffix.PublicSuffix(domain); icann && suffix == domain {
			n.Key("allow").Warn(`%q allows servers of anybody who registers a name there; `+
				`name a domain as in *.example.%s, or write "*" for every public server`, t, domain)
		}
	}
	if len(h.Allow) > 0 && len(h.Private) > 0 && !named {
		n.Key("allow_private").Warn(`has no effect: "*" reaches only public addresses; name private servers in allow`)
	}
}

// injections reads inject = { "api.example.com" = { Authorization = "env:NAME" } }.
func (h *HTTP) injections(n Node) {
	h.Inject = byServer(n, injectedHeaders, "write all its headers in one table")
}

// certificates reads certificates = { "api.example.com" = { cert = "client.pem", key = "file:client.key" } }.
func (h *HTTP) certificates(n Node) {
	h.Certificates = byServer(n, clientCertificate, "a server gets one certificate")
}

// byServer reads a table that has secrets for single https servers.
func byServer[T any](n Node, read func(Node) T, ifTwice string) map[egress.Target]T {
	all := map[egress.Target]T{}
	for _, child := range n.children() {
		t, err := egress.ParseTarget(child.Name())
		if err == nil {
			err = t.CheckInject()
		}
		if err != nil {
			child.Fail("%q %v", child.Name(), err)
			continue
		}
		if _, twice := all[t]; twice {
			child.Fail("is %s again; %s", t, ifTwice)
			continue
		}
		all[t] = read(child)
	}
	return all
}

func clientCertificate(n Node) Certificate {
	var file, chain, key string
	before := len(n.issues)
	n.Table(Fields{"cert": certificateFile(&file, &chain, "client.pem"), "key": secret(&key)})
	pair, err := tls.X509KeyPair([]byte(chain), []byte(key))
	switch {
	case len(n.issues) > before:
	case chain == "" || key == "":
		n.Fail(`needs cert and key; write { cert = "client.pem", key = "file:client.key" }`)
	case !n.needed(): // the key is a placeholder
	case err != nil && strings.Contains(key, "ENCRYPTED"):
		n.Key("key").Fail("has a passphrase; remove it with openssl pkey")
	case err != nil:
		n.Key("key").Fail("must be the key of the first certificate in %s, as PEM: %v", file, err)
	case pair.Leaf != nil && time.Now().After(pair.Leaf.NotAfter):
		n.Key("cert").Warn("expired on %s; renew it, and reload", pair.Leaf.NotAfter.Format(time.DateOnly))
	}
	return Certificate{pair}
}

// proxy reads proxy = "URL" or proxy = { url = "URL", ... }.
func (h *HTTP) proxy(n Node) {
	n.accepts(stringShape)
	p := new(Proxy)
	h.Proxy = p
	server := func(n Node) {
		if s, _ := n.Value.(string); strings.Contains(s, "@") { // Parsed would print the password
			n.Fail("%v", errProxyUser)
			return
		}
		Parsed(&p.Server, "http://proxy.internal:3128", parseProxy)(n)
	}
	if _, table := n.Value.(map[string]any); !table {
		server(n)
		return
	}
	given := n.Table(Fields{
		"url":      server,
		"user":     Text(&p.User, "guesthand"),
		"password": secret((*string)(&p.Password)),
		"except":   List(&p.Except, "*.internal", egress.ParseTarget),
		"resolves": Boolean(&p.Resolves),
	})
	if !given["url"] {
		n.Fail(`has no url; write url = "http://proxy.internal:3128"`)
	}
	if given["password"] && !given["user"] {
		n.Fail("has a password, but no user; write both")
	}
}

var errProxyUser = errors.New(`has a user in its URL; write proxy = { url = "...", user = "NAME", password = "env:NAME" }`)

func parseProxy(s string) (egress.Target, error) {
	if strings.Contains(s, "@") {
		return egress.Target{}, errProxyUser
	}
	t, err := parseServer(s)
	if err != nil {
		return t, err
	}
	return t, t.CheckProxy()
}

// parseServer parses the URL of a single server.
func parseServer(s string) (egress.Target, error) {
	t, err := egress.ParseTarget(strings.TrimSuffix(s, "/"))
	if _, wild := t.Wildcard(); wild {
		return t, errors.New("is a wildcard; name one server")
	}
	return t, err
}

// aws reads aws = { services = ["s3"], regions = ["eu-central-1"] }.
func (h *HTTP) aws(n Node) {
	g := new(awssign.Grant)
	h.AWS = g
	before := len(n.issues)
	var endpoint egress.Target
	given := n.Table(Fields{
		"services": List(&g.Services, "s3", awssign.ParseService),
		"regions":  List(&g.Regions, "eu-central-1", awssign.ParseRegion),
		"profile":  Text(&g.Profile, "default"),
		"role":     Parsed(&g.Role, "arn:aws:iam::123456789012:role/reports", awssign.ParseRole),
		"endpoint": Parsed(&endpoint, "https://storage.example.com", parseServer),
		"servers": List(&g.Servers, "search.example.com", func(s string) (egress.Target, error) {
			t, err := parseServer(s)
			return t, cmp.Or(err, t.CheckInject())
		}),
	})
	if given["endpoint"] {
		g.Endpoint = &endpoint
	}
	if len(n.issues) == before && (len(g.Services) == 0 || len(g.Regions) == 0) {
		n.Fail(`needs services and regions; write { services = ["s3"], regions = ["eu-central-1"] }`)
	}
}

func injectedHeaders(n Node) Secrets {
	headers := Secrets{}
	for _, child := range n.children() {
		var value string
		secret(&value)(child)
		name := http.CanonicalHeaderKey(child.Name())
		_, twice := headers[name]
		switch {
		case !egress.ValidHeaderName(child.Name()):
			child.Fail("is not a header that can be added; write one such as Authorization")
		case twice:
			child.Fail("is written twice; upper and lower case make no difference")
		case !egress.ValidHeaderValue(value):
			child.Fail("its value has a line break or another control character, which HTTP does not allow in headers")
		case value != "":
			headers[name] = value
		}
	}
	return headers
}

// checkNamed refuses secrets for servers that allow does not name.
func (h *HTTP) checkNamed(n Node, servers iter.Seq[egress.Target]) {
	if len(h.Allow) == 0 && h.AWS == nil {
		return // already reported
	}
	for _, t := range slices.SortedFunc(servers, compareTargets) {
		switch {
		case t.NamedIn(h.Allow):
		case slices.ContainsFunc(h.Allow, func(a egress.Target) bool { return a.Allows(t) }):
			n.Fail(`only "*" allows %s, and such servers get no secrets; add it to allow`, t)
		default:
			n.Fail("%s is not in allow, so handlers cannot reach it; add it there", t)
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

// certificateFile reads the name of a PEM file with certificates, and the file.
func certificateFile(name, content *string, example string) Setter {
	return func(n Node) {
		if path(name, example)(n); *name == "" {
			return
		}
		data, err := readSmall(*name, maxRoots)
		if err != nil {
			n.lack("%v", err)
			return
		}
		switch data, err := saved.PEM(data); {
		case err != nil:
			n.Fail("%s %v", *name, err)
		case !x509.NewCertPool().AppendCertsFromPEM(data):
			n.Fail("%s has no certificates; it must be a PEM file", *name)
		default:
			*content = string(data)
		}
	}
}
