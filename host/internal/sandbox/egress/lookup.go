package egress

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
)

// Allows reports whether Options.Allow covers a server, and for an IP address whether that may be reached.
func (c *Client) Allows(server Target) bool {
	addr, literal := server.Addr()
	networks := c.o.networksOf(route{stranger: !server.NamedIn(c.o.Allow)})
	return c.allowed(server) && (!literal || networks.Refuses(addr) == "")
}

// LookupOf returns a function that finds the addresses of a name in canonical form, or nil if Options.Allow has the name on
// no port. The function returns nil twice if only the proxy can look the name up.
func (c *Client) LookupOf(name string) func(context.Context) ([]netip.Addr, error) {
	named := slices.ContainsFunc(c.o.Allow, func(t Target) bool {
		return !t.everyServer() && t.Allows(Target{scheme: t.scheme, host: name, port: t.port})
	})
	if !named && !slices.ContainsFunc(c.o.Allow, Target.everyServer) {
		return nil
	}
	return func(ctx context.Context) ([]netip.Addr, error) {
		addrs, err := c.o.Resolver.LookupNetIP(ctx, "ip", name)
		if err != nil && named && c.o.Proxy != nil && c.o.Proxy.Resolves {
			return nil, nil
		}
		if err != nil || named {
			return addrs, err
		}
		// "*" must not let a handler map the private network. A loopback address reveals nothing of it.
		addrs = slices.DeleteFunc(addrs, func(a netip.Addr) bool { return !a.IsLoopback() && Networks{}.Refuses(a) != "" })
		if len(addrs) == 0 {
			return nil, fmt.Errorf(`%w: %s has no public address, which "*" in http.allow needs`, ErrNotGranted, name)
		}
		return addrs, nil
	}
}
