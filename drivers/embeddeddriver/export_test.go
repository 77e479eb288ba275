package embeddeddriver

import (
	"net"
	"time"

	"github.com/nats-io/nats.go"
)

// Connect opens a connection with the host's own rights.
func (d *Driver) Connect() (*nats.Conn, error) {
	return nats.Connect("", nats.InProcessServer(d.server), nats.UserInfo(hostUser, d.secret), nats.Timeout(time.Minute))
}

// Dial opens a connection on which nothing was said yet.
func (d *Driver) Dial() (net.Conn, error) { return d.server.InProcessConn() }

// Lost returns the address of the host that Replace removes from a cluster of that size, "" for none.
func Lost(size int, ms []Member, old, new string) (string, error) {
	m, err := (&Control{size: size}).lost(ms, old, new)
	if m == nil {
		return "", err
	}
	return m.Peer, err
}

// FindSelf is findSelf for tests.
var FindSelf = findSelf

// PretendFree makes the driver take its disk for one of 1 GiB, of which that many bytes are free.
func (d *Driver) PretendFree(bytes int64) {
	d.disk.mu.Lock()
	defer d.disk.mu.Unlock()
	d.disk.space = func(string) (int64, int64, error) { return bytes, 1 << 30, nil }
	d.disk.measured = time.Time{}
}

// ServerLimit returns the server's own limit for the store.
func (d *Driver) ServerLimit() int64 { return d.server.Load().JetStreamConfig().MaxStore }

// HoldRestarts makes the disk look full from the server's first failure to write on, until PretendFree.
func (d *Driver) HoldRestarts() {
	d.disk.mu.Lock()
	defer d.disk.mu.Unlock()
	d.disk.space = func(dir string) (int64, int64, error) {
		if d.server.failure() != nil {
			return 0, 1 << 30, nil
		}
		return diskSpace(dir)
	}
}

// RelayPatience is relayPatience for tests.
const RelayPatience = relayPatience

// Producers returns how many producers are connected.
func (d *Driver) Producers() int {
	d.relay.mu.Lock()
	defer d.relay.mu.Unlock()
	return len(d.relay.producers)
}

// ForgetCacheBytes ends the effect of Options.CacheBytes on the process.
func ForgetCacheBytes() { blocks.maximum.Store(0) }
