// Package guestdb lets PostgreSQL's drivers reach the handler's database. Import it, and connect as usual:
//
//	import _ "handler/guesthand/guestdb"
//
//	db, err := sql.Open("pgx", "postgres://main")
//
// main is the database's name in the host's configuration. The port must be 5432. The host has the real address, the
// user and the password. Connect while the module starts, so that no message pays for it.
//
// A module has no network, but Go gives it one in its own memory. This package listens there, passes the bytes to the
// host, and replaces the Dial function of net.DefaultResolver. It also sets PGUSER and PGSSLMODE if they are empty.
// Outside of a module, as in `go test`, it does nothing, so the driver connects to the URL's own server.
package guestdb

import (
	"context"
	"net"
)

// Dial connects to the handler's database without Go's in-memory network, which saves CPU time. It is optional:
//
//	config.DialFunc = guestdb.Dial // of pgx
//
// Outside of a module it is an ordinary dialer.
func Dial(ctx context.Context, network, address string) (net.Conn, error) {
	return dial(ctx, network, address)
}
