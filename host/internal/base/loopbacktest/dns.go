package loopbacktest

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"net"
	"os"
	"slices"
	"strings"
	"time"
)

// reserved are the top-level domains that no public name server knows (RFC 2606).
var reserved = []string{".example", ".invalid", ".localhost", ".test"}

// madeUp reports whether a name cannot be that of a server on the internet. Tests use such names to get "no such host".
func madeUp(name string) bool {
	name = strings.ToLower(strings.TrimSuffix(name, "."))
	return !strings.Contains(name, ".") || endsIn(name, reserved)
}

func endsIn(name string, domains []string) bool {
	return slices.ContainsFunc(domains, func(domain string) bool { return strings.HasSuffix(name, domain) })
}

// searchDomains returns the domains that Go's resolver may append to a name, each with a dot in front.
func searchDomains() (domains []string) {
	if host, err := os.Hostname(); err == nil && strings.Contains(host, ".") {
		domains = append(domains, strings.ToLower(host[strings.Index(host, "."):]))
	}
	text, err := os.ReadFile("/etc/resolv.conf")
	if err != nil {
		return domains // the resolver cannot read it either
	}
	for line := range strings.Lines(strings.ToLower(string(text))) {
		if words := strings.Fields(line); len(words) > 0 && (words[0] == "search" || words[0] == "domain") {
			for _, domain := range words[1:] {
				domains = append(domains, "."+strings.Trim(domain, "."))
			}
		}
	}
	return domains
}

// confineResolver makes a resolver answer "no such host" for all that is not in /etc/hosts.
func (b *barrier) confineResolver(r *net.Resolver) {
	r.PreferGo = true // the C library would send its own queries
	r.Dial = func(context.Context, string, string) (net.Conn, error) { return &nameServer{asked: b.checkName}, nil }
}

// checkName records a query that could have led to a server.
func (b *barrier) checkName(name string) {
	switch {
	case name == trap:
		b.record("request of an HTTP client with a transport of its own, such as the AWS SDK or the OTLP exporter")
	case endsIn(name, b.search): // the resolver also asks for the name without this domain
	case !madeUp(name) && !strings.HasSuffix(name, ".arpa"):
		b.record("look up " + name)
	}
}

// nameServer is a connection to a name server that knows no name. It is all in memory. As over TCP, each message
// has its length in front.
type nameServer struct {
	asked func(name string)
	reply bytes.Buffer
}

// Write takes one whole query.
func (s *nameServer) Write(p []byte) (int, error) {
	const length, header, typeAndClass = 2, 12, 4 // in bytes
	var labels []string
	at := length + header
	for at < len(p) && p[at] != 0 {
		end := min(at+1+int(p[at]), len(p))
		labels = append(labels, string(p[at+1:end]))
		at = end
	}
	end := at + 1 + typeAndClass
	if end > len(p) {
		return 0, errors.New("not a whole DNS query")
	}
	s.asked(strings.ToLower(strings.Join(labels, ".")))
	reply := binary.BigEndian.AppendUint16(nil, uint16(end-length))
	reply = append(reply, p[length:length+2]...)  // the query's id
	reply = append(reply, 0x85, 0x83)             // an authoritative answer: no such name
	reply = append(reply, 0, 1, 0, 0, 0, 0, 0, 0) // one question, no records
	s.reply.Write(append(reply, p[length+header:end]...))
	return len(p), nil
}

func (s *nameServer) Read(p []byte) (int, error)     { return s.reply.Read(p) }
func (*nameServer) Close() error                     { return nil }
func (*nameServer) LocalAddr() net.Addr              { return &net.TCPAddr{} }
func (*nameServer) RemoteAddr() net.Addr             { return &net.TCPAddr{} }
func (*nameServer) SetDeadline(time.Time) error      { return nil }
func (*nameServer) SetReadDeadline(time.Time) error  { return nil }
func (*nameServer) SetWriteDeadline(time.Time) error { return nil }
