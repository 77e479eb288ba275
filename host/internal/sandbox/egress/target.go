package egress

import (
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// Target is a server that requests may go to: a scheme, a host or all names below a domain, and a
// port. Targets can be compared with ==.
type Target struct {
	scheme string // "http" or "https"
	host   string // in canonical form; an IPv6 address has no brackets
	below  bool   // matches all names below host, but not host itself; every server if host is ""
	port   uint16
	addr   netip.Addr // the host's address if it is not a name
}

// ParseTarget reads an entry of http.allow. Examples are api.example.com (https on port 443),
// *.example.com, * (every public server), and http://10.1.2.3:8080. The error says what would be right.
func ParseTarget(s string) (Target, error) {
	t := Target{scheme: "https"}
	if strings.Trim(s, "*.") == "" && s != "" && s != "*" {
		return t, errors.New(`is not a wildcard; write "*" for every public server, or one such as *.example.com`)
	}
	rest := s
	if scheme, after, found := strings.Cut(s, "://"); found {
		t.scheme, rest = strings.ToLower(scheme), after
		if t.scheme != "http" && t.scheme != "https" {
			return Target{}, fmt.Errorf("has the scheme %q; write http or https", scheme)
		}
	} else if bare(s) {
		return Target{}, fmt.Errorf("names a port without a scheme; write https://%s or http://%s", s, s)
	}
	if strings.ContainsAny(rest, "/?#@\\") {
		return Target{}, errors.New("has more than a scheme, a host and a port; write it like https://api.example.com:8443")
	}
	if after, found := strings.CutPrefix(rest, "*."); found {
		t.below, rest = true, after
	}
	host, port, err := splitPort(rest, t.scheme)
	if err != nil {
		return Target{}, err
	}
	t.port = port
	if host == "*" && !t.below {
		t.below = true
		return t, nil
	}
	if t.host, t.addr, err = CanonicalHost(host); err != nil {
		return Target{}, err
	}
	if _, literal := t.Addr(); literal && t.below {
		return Target{}, errors.New("has a wildcard before an IP address; wildcards need a domain name")
	}
	return t, nil
}

// bare reports whether s is a host with a port, and not just a host or an IPv6 address.
func bare(s string) bool {
	if strings.HasPrefix(s, "[") {
		return !strings.HasSuffix(s, "]")
	}
	return strings.Count(s, ":") == 1
}

// splitPort splits host:port. Without a port it returns the default port of the scheme.
func splitPort(s, scheme string) (host string, port uint16, err error) {
	digits := ""
	switch end := strings.LastIndexByte(s, ']'); {
	case strings.HasPrefix(s, "["):
		if end < 0 {
			return "", 0, errors.New("has a [ without a ]")
		}
		host = s[1:end]
		if !strings.Contains(host, ":") {
			return "", 0, errors.New("has brackets without an IPv6 address in them")
		}
		if digits = s[end+1:]; digits != "" && digits[0] != ':' {
			return "", 0, errors.New("has something other than a port after its ]")
		}
		digits = strings.TrimPrefix(digits, ":")
	case strings.Count(s, ":") > 1:
		return "", 0, errors.New("has too many colons; write an IPv6 address in brackets")
	default:
		host, digits, _ = strings.Cut(s, ":")
	}
	if digits == "" {
		return host, portOf(scheme), nil
	}
	n, err := strconv.ParseUint(digits, 10, 16)
	if err != nil || n == 0 || digits[0] == '+' {
		return "", 0, errors.New("has an invalid port; ports go from 1 to 65535")
	}
	return host, uint16(n), nil
}

func portOf(scheme string) uint16 {
	if scheme == "http" {
		return 80
	}
	return 443
}

// maxName is the longest name that DNS allows.
const maxName = 253

// CanonicalHost returns the only accepted spelling of a host. It is in lower case and has no dot at
// the end. An address is in its usual form, and never IPv4 within IPv6. Two kinds of names are
// refused: those that a resolver might read as an address, and those with letters beyond ASCII,
// since several spellings can mean the same name.
func CanonicalHost(host string) (string, netip.Addr, error) {
	var none netip.Addr
	if strings.Contains(host, ":") {
		addr, err := netip.ParseAddr(host)
		switch {
		case err != nil:
			return "", none, errors.New("is not an IPv6 address")
		case addr.Zone() != "":
			return "", none, errors.New("has a zone")
		}
		addr = addr.Unmap()
		return addr.String(), addr, nil
	}
	host = strings.ToLower(strings.TrimSuffix(host, "."))
	if host == "" || len(host) > maxName {
		return "", none, errors.New("needs a host name of 1 to 253 letters")
	}
	last := ""
	for label := range strings.SplitSeq(host, ".") {
		if err := checkLabel(label); err != nil {
			return "", none, err
		}
		last = label
	}
	// If the last label is a number, browsers and C libraries read the whole name as an address:
	// 127.1, 0x7f.1, 2130706433, 0177.0.0.1.
	if numeric(last) {
		addr, err := netip.ParseAddr(host)
		if err != nil {
			return "", none, errors.New("is not an IPv4 address of four decimal numbers")
		}
		return host, addr, nil
	}
	return host, none, nil
}

func checkLabel(label string) error {
	if label == "" || len(label) > 63 {
		return errors.New("has an empty part in its name, or one over 63 letters")
	}
	for _, c := range []byte(label) {
		switch {
		case c >= 'a' && c <= 'z', c >= '0' && c <= '9', c == '-', c == '_':
		case c >= 0x80:
			return errors.New("has letters beyond ASCII; write the name in its xn-- form")
		default:
			return errors.New("has a character that host names cannot have")
		}
	}
	return nil
}

// numeric reports whether a label is a decimal, octal or hexadecimal number.
func numeric(label string) bool {
	if hex, ok := strings.CutPrefix(label, "0x"); ok {
		return strings.Trim(hex, "0123456789abcdef") == ""
	}
	return strings.Trim(label, "0123456789") == ""
}

// String returns the target as in the configuration, without the scheme's default port.
func (t Target) String() string {
	s := t.hostPort()
	if t.everyServer() {
		s = "*" + s
	} else if t.below {
		s = "*." + s
	}
	if t.scheme == "https" && t.port == 443 {
		return s
	}
	return t.scheme + "://" + s
}

// MarshalText returns the same text as String.
func (t Target) MarshalText() ([]byte, error) { return []byte(t.String()), nil }

// hostPort returns host and port as in a URL and the Host header.
func (t Target) hostPort() string {
	s := t.host
	if strings.Contains(s, ":") {
		s = "[" + s + "]"
	}
	if t.port != portOf(t.scheme) {
		s += ":" + strconv.Itoa(int(t.port))
	}
	return s
}

// Addr returns the target's IP address, if the host is not a name.
func (t Target) Addr() (netip.Addr, bool) { return t.addr, t.addr.IsValid() }

// Allows reports whether t, which may be a wildcard, covers a server.
func (t Target) Allows(server Target) bool {
	if t.scheme != server.scheme || t.port != server.port {
		return false
	}
	if !t.below {
		return t.host == server.host
	}
	_, literal := server.Addr()
	return t.everyServer() || !literal && strings.HasSuffix(server.host, "."+t.host)
}

func (t Target) everyServer() bool { return t.below && t.host == "" }

// NamedIn reports whether an entry other than "*" covers the server t.
func (t Target) NamedIn(allow []Target) bool {
	return slices.ContainsFunc(allow, func(a Target) bool { return !a.everyServer() && a.Allows(t) })
}

// Wildcard returns the domain of a wildcard, which is "" for "*".
func (t Target) Wildcard() (domain string, ok bool) {
	if !t.below {
		return "", false
	}
	return t.host, true
}

// URL returns the scheme, host and port of a single server.
func (t Target) URL() *url.URL { return &url.URL{Scheme: t.scheme, Host: t.hostPort()} }

// CheckInject returns an error if headers cannot be injected for a target. It must be a single
// host, and the connection must be encrypted.
func (t Target) CheckInject() error {
	switch {
	case t.scheme != "https":
		return errors.New("is not https; secrets are only sent encrypted")
	case t.below:
		return errors.New("is a wildcard; name each host that gets the secret")
	}
	return nil
}

// maxURL is the longest URL, in bytes.
const maxURL = 16 << 10

// canonical checks a URL, brings it into its canonical form, and returns its server. The URL that
// is compared with the allowed targets is then exactly the one that is requested.
func canonical(u *url.URL) (Target, error) {
	t := Target{scheme: strings.ToLower(u.Scheme)}
	switch {
	case t.scheme != "http" && t.scheme != "https":
		return t, fmt.Errorf("%w: the scheme %.20q is neither http nor https", ErrNotGranted, u.Scheme)
	case u.Host == "":
		return t, fmt.Errorf("%w: the URL has no host", ErrMalformed)
	case u.User != nil:
		return t, fmt.Errorf("%w: the URL has a user in it; send an Authorization header", ErrMalformed)
	}
	host, port, err := splitPort(u.Host, t.scheme)
	if err == nil {
		t.port = port
		t.host, t.addr, err = CanonicalHost(host)
	}
	if err != nil {
		return t, fmt.Errorf("%w: the URL's host %.80q %w", ErrMalformed, u.Host, err)
	}
	u.Scheme = t.scheme
	if u.Host != t.host { // already canonical if there is no port
		u.Host = t.hostPort()
	}
	u.Fragment, u.RawFragment = "", ""
	return t, nil
}
