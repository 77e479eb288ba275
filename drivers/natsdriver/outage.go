package natsdriver

import (
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/guesthand/guesthand/drivers/internal/connect"
)

const (
	// During an outage, the driver logs the first outageLines different reasons at once, and then one reason every
	// outageQuiet. The limit is needed because reasons that contain a port number differ each time.
	outageLines = 4
	outageQuiet = time.Minute
)

// outage is the state of the driver from the loss of a connection until the next connection.
type outage struct {
	nc *nats.Conn

	mu     sync.Mutex
	reason error // why the last attempt to reconnect failed
	lines  int
	logged time.Time
}

// beforeReconnect returns the time until the client's next attempt. It also logs why the last attempt failed. The
// client calls no handler if an attempt fails after the dial, as with a bad certificate or password. The client only
// keeps the error, and this callback is the only chance to read it.
func (d *Driver) beforeReconnect(attempts int) time.Duration {
	o := d.outage.Load()
	if o != nil {
		d.reconnectFailed(o.nc.LastError())
	}
	return connect.Backoff(attempts)
}

// reconnectFailed stores and logs why an attempt to reconnect failed. err may be nil.
func (d *Driver) reconnectFailed(err error) {
	o := d.outage.Load()
	if o == nil || err == nil || d.queues.Closed() {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	news := o.reason == nil || o.reason.Error() != err.Error()
	o.reason = err
	if news && o.lines < outageLines || time.Since(o.logged) >= outageQuiet {
		o.lines++
		o.logged = time.Now()
		d.log.Warn("could not reconnect to NATS, trying again", slog.String("server", d.where()), slog.Any("error", err))
	}
}

// explain extends the error for a missing connection by the reason for which the last attempt to reconnect failed.
func (d *Driver) explain(away error) error {
	o := d.outage.Load()
	if o == nil {
		return away
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.reason == nil {
		return away
	}
	// The reason is added as text, not wrapped. Otherwise a caller could mistake the reason, such as a timeout, for the
	// result of its own request.
	return fmt.Errorf("%w; the last attempt to reconnect failed: %s", away, o.reason.Error())
}
