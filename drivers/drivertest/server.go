package drivertest

import (
	"os/exec"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/servertest"
)

// Server is a broker that a test can kill and restart.
type Server interface {
	Kill()
	Restart()
}

// ServerHarness returns a Harness for the server at url. The caller adds Caps and what only this
// broker has. In exclusive cases every driver connects through a proxy, so that its connections can
// be broken.
func ServerHarness(s Server, url string, exclusive bool,
	open func(t *testing.T, url, worker string, o Tuning) drivers.Driver) *Harness {
	proxies := map[drivers.Driver]*servertest.Proxy{}
	return &Harness{
		Open: func(t *testing.T, worker string, o Tuning) drivers.Driver {
			if !exclusive {
				return open(t, url, worker, o)
			}
			p := servertest.Through(t, url)
			d := open(t, p.URL, worker, o)
			proxies[d] = p
			return d
		},
		Disconnect: func(_ *testing.T, d drivers.Driver) { proxies[d].Cut() },
		Restart:    func(*testing.T) { s.Restart() },
		Kill: func(*testing.T) {
			s.Kill()
			s.Restart()
		},
	}
}

// FreeAddress returns a loopback address that no other test gets until this one ends.
func FreeAddress(t testing.TB) string {
	t.Helper()
	return servertest.FreeAddress(t)
}

// SmallDisk returns a directory on a file system of that size, or skips the test if the system cannot make one.
func SmallDisk(t testing.TB, bytes int) string {
	t.Helper()
	return servertest.SmallDisk(t, bytes, func(*exec.Cmd) {})
}
