//go:build ignore

package names

import "net/netip"

// Probed has the addresses of the names for which guesthttp is trying a dial function. That dial is not meant to connect.
var Probed = map[string][]netip.Addr{}

func lookUp(name string) ([]netip.Addr, error) {
	if addrs, ok := Probed[name]; ok {
		return addrs, nil
	}
	return originalLookUp(name)
}
