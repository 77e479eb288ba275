package tcp

import (
	"bytes"
	"context"
	"crypto/tls"
)

// TLS ends with an alert. A server such as MySQL closes its socket at the client's last command, without reading that alert. Its
// system then resets the connection, and never acknowledges the command. So the alert waits for the bytes before it, and a
// success does not need it.

// alertHeads are the beginnings of such alerts: in TLS 1.3, and in TLS 1.2 with AES-GCM and with ChaCha20. The last byte is
// the length of the rest.
var alertHeads = [][]byte{{23, 3, 3, 0, 19}, {21, 3, 3, 0, 26}, {21, 3, 3, 0, 18}}

// cutAlert cuts the alert of a guest that does its own TLS from the end of a piece.
func cutAlert(piece []byte) (data, alert []byte) {
	for _, head := range alertHeads {
		if at := len(piece) - len(head) - int(head[len(head)-1]); at >= 0 && bytes.HasPrefix(piece[at:], head) {
			return piece[:at], piece[at:]
		}
	}
	return piece, nil
}

// isSecure reports whether the host does the TLS.
func (c *connection) isSecure() bool {
	_, secure := c.stream.(*tls.Conn)
	return secure
}

// beforeAlert waits a short time until the server has the guest's bytes.
func (c *connection) beforeAlert(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, resetWait)
	defer cancel()
	c.deliver(ctx) //nolint:errcheck // the run reports a loss
}
