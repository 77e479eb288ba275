//go:build wasip1

package guestdb

import (
	"fmt"
	"net/netip"
	"sync"
)

func lookUp(name string) (netip.Addr, error) { return address.AddrPort().Addr(), checkName(name) }

// granted is the name that the host has accepted, or "".
var granted struct {
	sync.Mutex
	name string
}

// sslRequest is the shortest thing that a client can begin with. The host answers it without the database.
const sslRequest = "\x00\x00\x00\x08\x04\xd2\x16\x2f"

// checkName returns nil if the handler's database has this name. A wrong name is asked about each time, so that the host
// can add the cause to that run's error.
func checkName(name string) error {
	granted.Lock()
	defer granted.Unlock()
	if name == granted.name {
		return nil
	}
	if _, err := send(newTarget(name), []byte(sslRequest)); err != nil {
		return fmt.Errorf("a handler can connect only to its database: %w", err)
	}
	granted.name = name
	return nil
}
