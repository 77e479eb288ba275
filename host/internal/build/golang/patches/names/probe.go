//go:build ignore

package names

import "net/netip"

// Probed holds the addresses of the host names for which guesthttp is testing an application's dial function. Such a dial is
// not meant to connect.
var Probed = map[string][]netip.Addr{}

func lookUp(name string) ([]netip.Addr, error) {
	if addrs, ok := Probed[name]; ok {
		return addrs, nil
	}
	return originalLookUp(name)
}
