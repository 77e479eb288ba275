//go:build !linux

package pool

import "net"

func direct(c net.Conn) net.Conn { return c }
