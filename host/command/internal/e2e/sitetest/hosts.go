package sitetest

import (
	"fmt"
	"slices"
	"testing"

	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/command/internal/operate"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

const FleetConfig = `%s
[queues.q]
broker = "b"
lease = "2h"
retry = { max_attempts = 3, base = "10ms" }
[handlers.slow]
timeout = "1h"
[admin]
listen = "none"
`

// ThreeSites returns three hosts' directories on one broker. The hosts do not run yet.
func ThreeSites(t *testing.T, driver string) []*Site {
	t.Helper()
	config := fmt.Sprintf(FleetConfig, EveryBroker[driver].Start(t))
	all := make([]*Site, 3)
	for i := range all {
		all[i] = New(t, config)
		all[i].Puppet("slow")
	}
	return all
}

func (s *Site) hosts() []host.HostStatus {
	s.T.Helper()
	return Lines[host.HostStatus](s.T, s.Ask(operate.NewHosts))
}

// AwaitHosts waits until a host knows n hosts, all of which answer.
func (s *Site) AwaitHosts(n int) (all []host.HostStatus) {
	s.T.Helper()
	hosttest.Eventually(s.T, Patience, fmt.Sprintf("%d hosts", n), func() bool {
		all = s.hosts()
		return len(all) == n && !slices.ContainsFunc(all, func(h host.HostStatus) bool { return h.Silent })
	})
	return all
}
