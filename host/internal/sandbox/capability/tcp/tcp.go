// Package tcp is the capability to connect to listed servers. The host has the sockets and does the TLS, so guests and
// records see only plain bytes.
//
//	guest's call ─▶ session ─▶ tape ─▶ connection ─▶ server
//	                session.go, login.go  connection.go
//
// The host reads only when the guest asks. So a server that never stops fills no buffer here. delivery.go decides
// whether a run's bytes have arrived, and linger.go closes a connection without a reset.
package tcp

import (
	"log/slog"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
)

// maxConnections is the highest value of the key connections.
const maxConnections = 100

// Kind describes the capability.
var Kind = &capability.Kind{
	Name: "tcp", Key: "tcp", Begin: begin, Prepare: prepare, Errors: knownErrors, ListsAddresses: true,
	Ops:   []*capability.Op{connectOp, tlsOp, readOp, writeOp, shutdownOp, closeOp, allowedOp, errorOp, unseenOp},
	Words: `\b(import|from) +(smtplib|pymysql)\b|\bRedis\(\s*[^)\s]|\bcreateTransport\(|\brediss?://`,
	Settings: []drivers.Setting{
		{Name: "allow", Form: drivers.List, Example: exampleServer, Check: checkWith(parseEntry)},
		{Name: "allow_private", Form: drivers.List, Example: "10.0.0.0/8", Check: checkWith(parseNetwork)},
		{Name: "roots", Form: drivers.Path, Example: "ca.pem"},
		{Name: "unverified", Form: drivers.List, Example: exampleServer, Check: checkWith(parseEntry)},
		{Name: "connections", Form: drivers.Integer, Most: maxConnections, Default: defaultConnections},
		{Name: "bytes", Form: drivers.Size, Default: defaultBytes},
		{Name: "timeout", Form: drivers.Duration, Word: "none"},
	},
	MaxOpen: 2*maxConnections + 8, // a read and a write for each, and some calls that return at once
	NotDurable: "a later run cannot resume an open connection; " +
		"move that work to a job that is not durable, and send it a message",
}

// The target of these calls is HOST:PORT/N. The guest gives each connection its N.
var (
	connectOp  = waiting("tcp_connect", capability.Reads)
	tlsOp      = waiting("tcp_tls", capability.Reads)
	readOp     = piecewise("tcp_read", capability.Reads)
	writeOp    = piecewise("tcp_write", capability.Writes)
	shutdownOp = waiting("tcp_shutdown", capability.Writes)
	closeOp    = &capability.Op{Name: "tcp_close", Effect: capability.Reads, Incidental: true, Span: span,
		Unrecorded: func() error { return nil }}

	// errorOp returns why the connection's latest call has failed, because a call itself returns only a number.
	errorOp = &capability.Op{Name: "tcp_error", Effect: capability.Relays}
	// unseenOp says that the connection's error has reached only the guest's runtime, and not the handler. A body says
	// that the runtime drops bytes which the host has not got.
	unseenOp = &capability.Op{Name: "tcp_unseen", Effect: capability.Relays}
)

// allowedOp returns the entries of allow for the host in its target, or all of them. With it, a guest's sockets tell
// these servers from HTTP and from the database.
var allowedOp = &capability.Op{Name: "tcp_allowed", Effect: capability.Relays}

func waiting(name string, effect capability.Effect) *capability.Op {
	return &capability.Op{Name: name, Effect: effect, Concurrent: true, Noted: noted, Span: span}
}

func piecewise(name string, effect capability.Effect) *capability.Op {
	op := waiting(name, effect)
	op.Piecewise = true
	return op
}

func span(c *capability.Call) []slog.Attr {
	to, _ := parseTarget(c.Target) // Admit has accepted it
	return []slog.Attr{slog.String("server.address", to.host), slog.Int("server.port", int(to.port))}
}
