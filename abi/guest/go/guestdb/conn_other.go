//go:build !wasip1

package guestdb

import "net"

var dial = new(net.Dialer).DialContext
