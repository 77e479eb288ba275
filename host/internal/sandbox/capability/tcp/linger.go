package tcp

import (
	"context"
	"os"
	"time"
)

// The system resets a closed connection as soon as the server says something. That drops the bytes that are still on their
// way, and ends a server that answers while it reads. So a connection lingers: the host ends only its own stream, and discards
// what comes until the server ends too. Runs do not wait for that.

const (
	// quietTime is how long a server that has all bytes may be silent, and lingerTime how long it may talk.
	quietTime, lingerTime = 3 * time.Second, 30 * time.Second
	// maxLingering is how many connections of a handler may linger although no run waits for their bytes.
	maxLingering = 256
	// minDiscard is how many bytes the host discards, in addition to twice those that were written.
	minDiscard = 1 << 20
)

// close ends the connection for the guest, whose calls then fail with cause. It does not wait.
func (c *connection) close(cause error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.broken != nil:
	case c.socket == nil || c.socket.written.Load() == 0 || c.delivery.known():
		c.breakLocked(cause)
	default:
		c.broken = cause
		c.closing = true
		c.socket.SetReadDeadline(time.Now()) // it fails only on a closed socket
		c.lingerIfUnused()
	}
}

// lingerIfUnused begins to linger when the last call has left a closed connection. The caller holds mu.
func (c *connection) lingerIfUnused() {
	if c.closing && c.busy == 0 {
		c.closing = false
		c.afterwork.Go(c.linger)
	}
}

func (c *connection) linger(ctx context.Context) {
	release := func() { c.breakWith(c.closed()) }
	defer release()
	defer context.AfterFunc(ctx, release)()
	crowded := c.grant.lingering.Add(1) > maxLingering
	defer c.grant.lingering.Add(-1)

	if c.isSecure() {
		c.beforeAlert(ctx)
	}
	c.stream.CloseWrite() // these fail if the server is gone, which the reads notice
	c.socket.CloseWrite()
	buffer := make([]byte, firstPiece)
	left := minDiscard + 2*c.socket.written.Load()
	for end := time.Now().Add(lingerTime); left > 0; {
		waits, lost := c.underWay()
		if waits {
			end = time.Now().Add(lingerTime)
		} else if lost != nil || crowded || time.Now().After(end) {
			return
		}
		c.socket.SetReadDeadline(time.Now().Add(quietTime))
		n, err := c.socket.Read(buffer)
		left -= int64(n)
		if err != nil && (!waits || !os.IsTimeout(err)) {
			break
		}
	}
	c.deliver(ctx) //nolint:errcheck // the run reports a loss
}
