package tcp

import (
	"context"
	"net"
	"net/netip"
	"slices"

	"github.com/guesthand/guesthand/host/internal/sandbox/capability/dns"
)

// LookupOf implements dns.Reacher.
func (s *session) LookupOf(name string) dns.Lookup {
	if !slices.ContainsFunc(s.grant.allow, func(entry server) bool { return entry.coversHost(server{host: name}) }) {
		return nil
	}
	return func(ctx context.Context) ([]netip.Addr, error) {
		return net.DefaultResolver.LookupNetIP(ctx, "ip", name)
	}
}

// byName returns the listed server that an address stands for, if the guest has looked it up. Otherwise it returns to.
func (s *session) byName(to server) server {
	if s.grant == nil || !to.addr.IsValid() || to.in(s.grant.allow) {
		return to
	}
	for _, name := range dns.NamesOf(s.run, to.addr) {
		if named := (server{host: name, port: to.port}); named.in(s.grant.allow) {
			return named
		}
	}
	return to
}

// allowed answers allowedOp. An address also has the entries of its names.
func (s *session) allowed(host string) []byte {
	lines := s.grant.allowed(host)
	if addr, err := netip.ParseAddr(host); err == nil {
		for _, name := range dns.NamesOf(s.run, addr.Unmap()) {
			lines = append(lines, s.grant.allowed(name)...)
		}
	}
	return lines
}
