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
	// An outage logs its first outageLines different reasons at once, and after that one every outageQuiet. Reasons with
	// a port number in them differ each time.
	outageLines = 4
	outageQuiet = time.Minute
)

// outage is the time from the loss of a connection to the next one.
type outage struct {
	nc *nats.Conn

	mu     sync.Mutex
	reason error // why the last attempt to reconnect failed
	lines  int
	logged time.Time
}

// beforeReconnect returns the time until the client's next attempt. The client calls no handler if an attempt fails
// after the dial, as with a bad certificate or password. It only keeps the error, so this is the moment to read it.
func (d *Driver) beforeReconnect(attempts int) time.Duration {
	o := d.outage.Load()
	if o != nil {
		d.reconnectFailed(o.nc.LastError())
	}
	return connect.Backoff(attempts)
}

// reconnectFailed keeps and logs the reason. err may be nil.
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

// explain adds to the error for a missing connection why it is still missing.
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
	// Only as text: a caller must not take the reason, such as a timeout, for the fate of its own request.
	return fmt.Errorf("%w; the last attempt to reconnect failed: %s", away, o.reason.Error())
}
