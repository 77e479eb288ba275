//go:build !wasip1

package guestnet

import (
	"crypto/tls"
	"net"
)

var (
	dial    = new(net.Dialer).DialContext
	dialTLS = new(tls.Dialer).DialContext
)
