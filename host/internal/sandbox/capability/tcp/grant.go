package tcp

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/bytesize"
	"github.com/guesthand/guesthand/host/internal/base/saved"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
)

const (
	exampleServer      = "cache.internal:6379"
	defaultConnections = 64
	defaultBytes       = "64MiB"
	maxRoots           = 4 << 20 // bytes; all certificates of a system fit
	// rootsPEM is the setting in which prepare leaves the content of roots. So a reload sees a change of the file.
	rootsPEM = "roots_pem"
)

// server is a host with a port. As an entry of a list, its host may be *.DOMAIN.
type server struct {
	host string     // in canonical form
	addr netip.Addr // if the host is not a name
	port uint16
}

func (s server) String() string { return net.JoinHostPort(s.host, strconv.Itoa(int(s.port))) }

func (s server) coversHost(other server) bool {
	domain, below := strings.CutPrefix(s.host, "*")
	return s.host == other.host || below && !other.addr.IsValid() && strings.HasSuffix(other.host, domain)
}

func (s server) in(list []server) bool {
	return slices.ContainsFunc(list, func(entry server) bool { return entry.port == s.port && entry.coversHost(s) })
}

func parseServer(text string) (s server, err error) {
	host, digits, err := net.SplitHostPort(text)
	if err != nil || strings.Contains(text, "/") {
		return s, errors.New("is not a host with a port; write one such as " + exampleServer + " or [2001:db8::1]:25")
	}
	port, err := strconv.ParseUint(digits, 10, 16)
	if err != nil || port == 0 {
		return s, errors.New("has an invalid port; ports go from 1 to 65535")
	}
	s.port = uint16(port)
	s.host, s.addr, err = egress.CanonicalHost(host)
	return s, err
}

func parseEntry(text string) (server, error) {
	if text == "*" || strings.HasPrefix(text, "*:") {
		return server{}, errors.New("would allow every host; name one, or all below a domain as in *.example.com:6379")
	}
	text, below := strings.CutPrefix(text, "*.")
	s, err := parseServer(text)
	if err != nil || !below {
		return s, err
	}
	if s.addr.IsValid() {
		return s, errors.New("has a wildcard before an IP address; wildcards need a domain name")
	}
	s.host = "*." + s.host
	return s, nil
}

// parseTarget returns the server of a connection.
func parseTarget(target string) (server, error) {
	const longest = 300 // a name of 253 letters, a port and a number
	address, number, _ := strings.Cut(target, "/")
	if _, err := strconv.ParseUint(number, 10, 64); err != nil || len(target) > longest {
		return server{}, fmt.Errorf("%w: %.100q is not HOST:PORT/NUMBER", capability.ErrMalformed, target)
	}
	s, err := parseServer(address)
	if err != nil {
		return s, fmt.Errorf("%w: %.100q %w", capability.ErrMalformed, address, err)
	}
	return s, nil
}

// parseNetwork reads a network or a single address.
func parseNetwork(text string) (netip.Prefix, error) {
	network, _ := netip.ParsePrefix(text) // CheckPrivate refuses the zero value
	if addr, err := netip.ParseAddr(text); err == nil {
		network = netip.PrefixFrom(addr, addr.BitLen())
	}
	return network, egress.CheckPrivate(network)
}

func checkWith[T any](parse func(string) (T, error)) func(string) error {
	return func(text string) error {
		_, err := parse(text)
		return err
	}
}

// parseAll leaves out what package config would have refused, so that it grants nothing.
func parseAll[T any](texts []string, parse func(string) (T, error)) (all []T) {
	for _, text := range texts {
		if v, err := parse(text); err == nil {
			all = append(all, v)
		}
	}
	return all
}

// grant is what a handler's key says. All runs of a module share it.
type grant struct {
	allow, unverified []server
	networks          egress.Networks
	roots             func() *x509.CertPool
	connections       int           // at once
	bytes             uint64        // read and written in a run
	timeout           time.Duration // 0: none

	lingering atomic.Int64 // connections
}

func grantOf(s drivers.Settings) *grant {
	return &grant{
		allow:      parseAll(s.List("allow"), parseEntry),
		unverified: parseAll(s.List("unverified"), parseEntry),
		networks: egress.Networks{
			Private: parseAll(s.List("allow_private"), parseNetwork), Key: "tcp.allow_private"},
		roots:       sync.OnceValue(func() *x509.CertPool { return systemRootsWith(s.Text(rootsPEM)) }),
		connections: cmp.Or(s.Integer("connections"), defaultConnections),
		bytes:       bytesize.OfSetting(cmp.Or(s.Text("bytes"), defaultBytes)),
		timeout:     s.Duration("timeout"),
	}
}

func systemRootsWith(pem string) *x509.CertPool {
	pool, err := x509.SystemCertPool()
	if err != nil { // some container images have no certificates
		pool = x509.NewCertPool()
	}
	pool.AppendCertsFromPEM([]byte(pem))
	return pool
}

// allowed answers allowedOp. It names no server twice.
func (g *grant) allowed(host string) (lines []byte) {
	var asked server
	asked.host, asked.addr, _ = egress.CanonicalHost(host) // no entry covers the zero value
	seen := map[server]bool{}
	for _, entry := range g.allow {
		if entry.coversHost(asked) {
			entry.host = asked.host
		} else if host != "" {
			continue
		}
		if !seen[entry] {
			lines = fmt.Appendln(lines, entry)
		}
		seen[entry] = true
	}
	return lines
}

// prepare is the Kind's Prepare.
func prepare(s drivers.Settings) (key string, err error) {
	g := grantOf(s)
	if len(g.allow) == 0 {
		return "allow", fmt.Errorf("lists no server; write tcp = { allow = [%q] }, or remove tcp", exampleServer)
	}
	for _, entry := range g.allow {
		if reason := g.networks.Refuses(entry.addr); entry.addr.IsValid() && reason != "" {
			return "allow", fmt.Errorf("%q cannot be reached: %s", entry, reason)
		}
	}
	for _, entry := range g.unverified {
		if !entry.in(g.allow) {
			return "unverified", fmt.Errorf("%s is not in allow, so handlers cannot reach it; add it there", entry)
		}
	}
	if file := s.Text("roots"); file != "" {
		s[rootsPEM], err = readRoots(file)
	}
	return "roots", err
}

func readRoots(file string) (string, error) {
	if info, err := os.Stat(file); err == nil && (!info.Mode().IsRegular() || info.Size() > maxRoots) {
		return "", fmt.Errorf("%s is not a file of at most %s", file, bytesize.Text(maxRoots))
	}
	data, err := os.ReadFile(file)
	if err != nil {
		return "", err
	}
	if data, err = saved.PEM(data); err != nil {
		return "", fmt.Errorf("%s %w", file, err)
	}
	if !x509.NewCertPool().AppendCertsFromPEM(data) {
		return "", fmt.Errorf("%s has no certificates; it must be a PEM file", file)
	}
	return string(data), nil
}
