package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/cmd/guesthand/internal/operate"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/hosttest"
)

// sharedBrokers are the drivers whose brokers keep values for several hosts.
var sharedBrokers = []string{"nats", "redis", "postgres"}

const fleetConfig = `%s
[queues.q]
broker = "b"
lease = "2h"
retry = { max_attempts = 3, base = "10ms" }
[handlers.slow]
timeout = "1h"
[admin]
listen = "none"
`

// threeSites returns three hosts' directories on one broker. The hosts do not run yet.
func threeSites(t *testing.T, driver string) []*site {
	t.Helper()
	config := fmt.Sprintf(fleetConfig, everyBroker[driver].start(t))
	all := make([]*site, 3)
	for i := range all {
		all[i] = newSite(t, config)
		all[i].puppet("slow")
	}
	return all
}

func (s *site) hosts() []host.HostStatus {
	s.t.Helper()
	return lines[host.HostStatus](s.t, s.ask(operate.NewHosts))
}

// awaitHosts waits until a host knows n hosts, all of which answer.
func (s *site) awaitHosts(n int) (all []host.HostStatus) {
	s.t.Helper()
	hosttest.Eventually(s.t, patience, fmt.Sprintf("%d hosts", n), func() bool {
		all = s.hosts()
		return len(all) == n && !slices.ContainsFunc(all, func(h host.HostStatus) bool { return h.Silent })
	})
	return all
}

// Hosts on one broker know each other, and what is different on one of them. One that was killed disappears.
func TestHosts(t *testing.T) {
	t.Parallel()
	for _, driver := range sharedBrokers {
		t.Run(driver, func(t *testing.T) {
			t.Parallel()
			sites := threeSites(t, driver)
			hosttest.Install(t, sites[2].dir+"/plugins", "slow", hosttest.Noop(t))
			first, _, odd := sites[0].start(), sites[1].start(), sites[2].start()
			var differs []string
			for _, h := range sites[0].awaitHosts(3) {
				if len(h.Queues) != 1 || h.Handlers["slow"] == "" || h.Version == "" || len(h.Unready) > 0 {
					t.Errorf("%+v", h)
				}
				differs = append(differs, h.Differs...)
			}
			if len(differs) != 1 || !strings.HasPrefix(differs[0], "module slow is ") {
				t.Errorf("different are %q", differs)
			}
			odd.kill()
			sites[1].awaitHosts(2)
			if _, talk, _ := sites[1].do("hosts"); strings.Contains(talk, "no answer") {
				t.Error(talk)
			}
			first.stop()
			sites[1].awaitHosts(1)
			// A command needs no host of its own.
			sites[2].awaitHosts(1)
		})
	}
}
