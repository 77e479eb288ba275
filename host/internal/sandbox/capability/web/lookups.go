package web

import (
	"context"
	"net/netip"
	"strings"

	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/dns"
	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
)

// resolver is a Client that can look up names.
type resolver interface {
	LookupOf(name string) func(context.Context) ([]netip.Addr, error)
	Allows(egress.Target) bool
}

// LookupOf implements dns.Reacher.
func (s *session) LookupOf(name string) dns.Lookup {
	if c, ok := s.grant.Client.(resolver); ok {
		return c.LookupOf(name)
	}
	return func(context.Context) ([]netip.Addr, error) { return nil, nil }
}

// restoreName puts the name back into a URL with an address that the guest has looked up. Grants, certificates and
// virtual hosts need the name. Many names can share an address, so a Host header decides.
func (s *session) restoreName(c *capability.Call) {
	client, ok := s.grant.Client.(resolver)
	if !ok || !dns.Used(s.run) {
		return
	}
	server := egress.ServerOf(c.Target, "")
	addr, literal := server.Addr()
	if !literal || s.leads.has(c.Target) { // the target of a redirect must not gain a name's secrets
		return
	}
	host := addr.String()
	if addr.Is6() {
		host = "[" + host + "]"
	}
	stated := egress.ServerOf("http://"+c.Header.Get("Host"), "").URL().Hostname()
	unstated := (stated == "" || stated == addr.String()) && !client.Allows(server)
	for _, name := range dns.NamesOf(s.run, addr) {
		url := strings.Replace(c.Target, "://"+host, "://"+name, 1)
		if (name == stated || unstated) && client.Allows(egress.ServerOf(url, "")) {
			c.Target = url
			return
		}
	}
}
