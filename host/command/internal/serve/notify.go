package serve

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"
	"strconv"
	"time"
)

// notifier reports the state of the host to systemd, with the protocol of sd_notify(3). The zero value
// reports nothing.
type notifier struct {
	conn *net.UnixConn
	log  *slog.Logger
	// every is the interval for feeding the watchdog, or 0 without a watchdog.
	every time.Duration
}

// openNotifier connects to the socket that systemd names in the environment. If that fails, the host runs
// anyway, and the log has a warning.
func openNotifier(log *slog.Logger) *notifier {
	n := &notifier{log: log}
	path := os.Getenv("NOTIFY_SOCKET")
	if path == "" {
		return n
	}
	conn, err := net.DialUnix("unixgram", nil, &net.UnixAddr{Name: path, Net: "unixgram"})
	if err != nil {
		log.Warn("could not connect to systemd, running without its supervision", "error", err)
		return n
	}
	n.conn, n.every = conn, watchdogInterval(os.Getenv("WATCHDOG_USEC"), os.Getenv("WATCHDOG_PID"), os.Getpid())
	return n
}

// watchdogInterval returns a third of the time after which systemd would restart the host, so that one
// late message does no harm. It returns 0 if the watchdog is off or belongs to another process.
func watchdogInterval(usec, pid string, self int) time.Duration {
	n, err := strconv.ParseInt(usec, 10, 64)
	if err != nil || n <= 0 || n > int64(time.Hour*24/time.Microsecond) || pid != "" && pid != strconv.Itoa(self) {
		return 0
	}
	return time.Duration(n) * time.Microsecond / 3
}

func (n *notifier) tell(state string) {
	if n.conn == nil {
		return
	}
	if _, err := n.conn.Write([]byte(state)); err != nil {
		n.log.Warn("could not notify systemd", "state", state, "error", err)
	}
}

func (n *notifier) ready() { n.tell("READY=1") }

func (n *notifier) reloading() {
	if n.conn != nil {
		n.tell(fmt.Sprintf("RELOADING=1\nMONOTONIC_USEC=%d", monotonic().Microseconds()))
	}
}

// stopping asks systemd to wait for the whole stop, even if drain is longer than the unit's own limit.
func (n *notifier) stopping(within time.Duration) {
	n.tell(fmt.Sprintf("STOPPING=1\nEXTEND_TIMEOUT_USEC=%d", within.Microseconds()))
}

// feed feeds the watchdog until ctx ends. It does not while alive returns an error or does not return,
// because a loop of the host is stuck then.
func (n *notifier) feed(ctx context.Context, alive func() error) {
	if n.every == 0 {
		return
	}
	tick := time.NewTicker(n.every)
	defer tick.Stop()
	for {
		if err := alive(); err == nil {
			n.tell("WATCHDOG=1")
		} else {
			n.log.Error("the host is stuck, not feeding the watchdog", "error", err)
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

func (n *notifier) close() {
	if n.conn != nil {
		n.conn.Close()
	}
}
