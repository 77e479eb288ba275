// Package dialer lets this repository's tests put a barrier behind the dialers of the host. In every other program
// it does nothing.
package dialer

import "net"

// Barrier changes a new dialer. It is nil unless loopbacktest has set it, before the first test.
var Barrier func(*net.Dialer)

// Confined returns d, in tests with the barrier behind its own checks. Every dialer of the host that can reach a
// network comes from here.
func Confined(d *net.Dialer) *net.Dialer {
	if Barrier != nil {
		Barrier(d)
	}
	return d
}
