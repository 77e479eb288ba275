package egress

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"syscall"

	"github.com/guesthand/guesthand/host/internal/base/dialer"
)

// reach says whether an address may be reached.
type reach int

const (
	never   reach = iota + 1 // not a normal server, or one that hands out credentials
	private                  // only if Options.Private has it
	public
)

// ranges is a list of networks with their use.
type ranges []struct {
	prefix netip.Prefix
	reach  reach
	what   string
}

// special has every address range with its use; the first match counts. The ranges are those of the
// IANA's special-purpose registries, and the metadata services of clouds that are outside the
// link-local ranges.
var special = ranges{
	{p("0.0.0.0/8"), never, "unspecified"}, // connects to this machine on some systems
	{p("169.254.0.0/16"), never, "link-local"},
	{p("100.100.100.200/32"), never, "metadata"}, // Alibaba
	{p("168.63.129.16/32"), never, "metadata"},   // Azure
	{p("192.0.0.192/32"), never, "metadata"},     // Oracle
	{p("224.0.0.0/4"), never, "multicast"},
	{p("240.0.0.0/4"), never, "reserved"}, // including broadcast
	{p("10.0.0.0/8"), private, "private"},
	{p("100.64.0.0/10"), private, "carrier-grade NAT"},
	{p("127.0.0.0/8"), private, "loopback"},
	{p("172.16.0.0/12"), private, "private"},
	{p("192.0.0.0/24"), private, "special"},
	{p("192.0.2.0/24"), private, "documentation"},
	{p("192.88.99.0/24"), never, "6to4"},
	{p("192.168.0.0/16"), private, "private"},
	{p("198.18.0.0/15"), private, "benchmark"},
	{p("198.51.100.0/24"), private, "documentation"},
	{p("203.0.113.0/24"), private, "documentation"},

	{p("::/128"), never, "unspecified"},
	{p("::1/128"), private, "loopback"},
	{p("::/96"), never, "IPv4-compatible"},
	{p("::ffff:0:0:0/96"), never, "IPv4-translated"},
	{p("64:ff9b:1::/48"), private, "local NAT64"},
	{p("2001::/32"), never, "Teredo"},
	{p("2001::/23"), private, "special"}, // including benchmark and ORCHID
	{p("2001:db8::/32"), private, "documentation"},
	{p("2002::/16"), never, "6to4"},
	{p("3fff::/20"), private, "documentation"},
	{p("fd00:ec2::/32"), never, "metadata"},       // AWS
	{p("fd20:ce::/32"), never, "metadata"},        // Google
	{p("fd00:c1::/32"), never, "metadata"},        // Oracle
	{p("fd00:42::42/128"), never, "metadata"},     // Scaleway
	{p("fd00:a9fe:a9fe::/48"), never, "metadata"}, // Akamai
	{p("fe80::/10"), never, "link-local"},
	{p("ff00::/8"), never, "multicast"},
	{p("2000::/3"), public, "public"},  // all addresses in use
	{p("::/0"), private, "not public"}, // including unique local and site-local
	{p("0.0.0.0/0"), public, "public"},
}

func p(s string) netip.Prefix { return netip.MustParsePrefix(s) }

// uniqueLocal is the range of private IPv6 networks.
var uniqueLocal = p("fc00::/7")

// With these translation prefixes, the last 32 bits are the IPv4 address of the server. A network
// that only has IPv6 reaches public IPv4 servers through nat64.
var (
	nat64      = p("64:ff9b::/96")
	localNAT64 = p("64:ff9b:1::/48")
)

// reachOf returns whether an address may be reached, and the name of its range.
func reachOf(addr netip.Addr) (reach, string) {
	addr = addr.Unmap()
	if addr.Zone() != "" {
		return never, "link-local"
	}
	if nat64.Contains(addr) {
		r, what := reachOf(embedded(addr))
		if r == private {
			r = never // a suspicious way to a nearby server
		}
		return r, what + " behind NAT64"
	}
	if localNAT64.Contains(addr) {
		for _, inner := range translated(addr) {
			if r, what := reachOf(inner); r == never {
				return never, what + " behind NAT64"
			}
		}
	}
	if uniqueLocal.Contains(addr) && spellsMetadata(addr) {
		return never, "metadata"
	}
	for _, s := range special {
		if s.prefix.Contains(addr) {
			return s.reach, s.what
		}
	}
	return never, "invalid"
}

// spellsMetadata reports whether an IPv6 address contains 169.254.169.254. Clouds like to choose
// such addresses for their metadata services.
func spellsMetadata(addr netip.Addr) bool {
	b := addr.As16()
	for i := 2; i+4 <= len(b); i += 2 {
		if [4]byte(b[i:i+4]) == [4]byte{169, 254, 169, 254} {
			return true
		}
	}
	return false
}

// translated returns the IPv4 addresses that a local NAT64 address may mean. Their position depends
// on the length of the network's prefix (RFC 6052, 2.2), which is unknown here.
func translated(addr netip.Addr) []netip.Addr {
	b := addr.As16()
	all := []netip.Addr{embedded(addr)}
	for _, at := range [][4]int{{6, 7, 9, 10}, {7, 9, 10, 11}, {9, 10, 11, 12}} { // /48, /56, /64
		if b[at[0]] != 0 { // zero means a longer prefix
			all = append(all, netip.AddrFrom4([4]byte{b[at[0]], b[at[1]], b[at[2]], b[at[3]]}))
		}
	}
	return all
}

func embedded(addr netip.Addr) netip.Addr {
	b := addr.As16()
	return netip.AddrFrom4([4]byte(b[12:]))
}

// CheckPrivate returns an error if the network cannot be one of Options.Private.
func CheckPrivate(network netip.Prefix) error {
	if !network.IsValid() || network.Addr().Zone() != "" || network.Addr().Is4In6() {
		return errors.New("is not a network; write one like 10.0.0.0/8")
	}
	if network != network.Masked() {
		return fmt.Errorf("has bits beyond its length; write %s", network.Masked())
	}
	for _, s := range special {
		if !s.prefix.Overlaps(network) || s.prefix.Bits() > network.Bits() {
			continue
		}
		if s.reach == never {
			return fmt.Errorf("is %s, which is never allowed", s.what)
		}
		break
	}
	return nil
}

// Networks are the addresses that a handler may connect to: all public ones, and the private ones that are listed.
type Networks struct {
	Private []netip.Prefix // CheckPrivate must accept them
	Key     string         // where the configuration lists them, for errors
}

// Refuses returns why a server at the address must not be reached, or "" if it may be.
func (n Networks) Refuses(addr netip.Addr) string {
	addr = addr.Unmap()
	r, what := reachOf(addr)
	contains := func(network netip.Prefix) bool { return network.Contains(addr) }
	switch {
	case r == public, r == private && slices.ContainsFunc(n.Private, contains):
		return ""
	case r == private:
		return fmt.Sprintf("the address %s is %s and not in %s", addr, what, n.Key)
	}
	return fmt.Sprintf("the address %s is %s, which is never allowed", addr, what)
}

func (n Networks) check(addr netip.Addr) error {
	if reason := n.Refuses(addr); reason != "" {
		return fmt.Errorf("%w: %s", ErrNotGranted, reason)
	}
	return nil
}

// Dialer returns a dialer that refuses other addresses with ErrNotGranted. It checks each just before it connects.
// Names are resolved by then, so the checked address is the one that is used. A nil resolver is the system's.
func (n Networks) Dialer(resolver *net.Resolver) *net.Dialer {
	control := func(_ context.Context, _, address string, _ syscall.RawConn) error {
		to, err := netip.ParseAddrPort(address)
		if err != nil {
			return fmt.Errorf("%w: no address: %w", ErrNotGranted, err)
		}
		return n.check(to.Addr())
	}
	return dialer.Confined(&net.Dialer{Timeout: connectTimeout, Resolver: resolver, ControlContext: control})
}

func (o *Options) networks() Networks { return Networks{Private: o.Private, Key: "http.allow_private"} }

// Refuses returns why a server at the address must not be reached, or "" if it may be.
func (o *Options) Refuses(addr netip.Addr) string { return o.networks().Refuses(addr) }

// networksOf keeps the private networks for the servers that Allow names. Anybody may choose one that "*" allows.
func (o *Options) networksOf(r route) Networks {
	if r.stranger {
		return Networks{Key: `the public networks that "*" in http.allow stands for`}
	}
	return o.networks()
}
