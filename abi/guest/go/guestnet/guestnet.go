// Package guestnet lets libraries reach the servers in the handler's tcp.allow. Import it, and connect as usual:
//
//	import _ "handler/guesthand/guestnet"
//
//	err := smtp.SendMail("mail.example.com:587", auth, from, to, text)
//
// A module has no network, but Go gives it one in its own memory. This package listens there, passes the bytes to the
// host, and replaces the Dial function of net.DefaultResolver. Connections end with the message.
//
// The host does the TLS, and checks the server's certificate. A library's own TLS ends in this package, which calls
// x509.SetFallbackRoots for that. So leave tls.Config.RootCAs nil, and put private authorities into tcp.roots.
//
// Outside of a module, as in `go test`, the import does nothing and the functions are ordinary dialers.
package guestnet

import (
	"context"
	"net"
)

// Dial connects without Go's in-memory network, so its errors name their cause. It is optional:
//
//	redis.NewClient(&redis.Options{Addr: "cache.internal:6379", Dialer: guestnet.Dial})
func Dial(ctx context.Context, network, address string) (net.Conn, error) {
	return dial(ctx, network, address)
}

// DialTLS is Dial for a server that begins with TLS. The module then encrypts nothing itself.
func DialTLS(ctx context.Context, network, address string) (net.Conn, error) {
	return dialTLS(ctx, network, address)
}
