package fleet_test

import (
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// sharedBrokers are the drivers whose brokers keep values for several hosts.
var sharedBrokers = []string{"nats", "redis", "postgres"}

// Hosts on one broker know each other, and what is different on one of them. One that was killed disappears.
func TestHosts(t *testing.T) {
	t.Parallel()
	for _, driver := range sharedBrokers {
		t.Run(driver, func(t *testing.T) {
			t.Parallel()
			sites := sitetest.ThreeSites(t, driver)
			hosttest.Install(t, sites[2].Dir+"/plugins", "slow", hosttest.Noop(t))
			first, _, odd := sites[0].Start(), sites[1].Start(), sites[2].Start()
			var differs []string
			for _, h := range sites[0].AwaitHosts(3) {
				if len(h.Queues) != 1 || h.Handlers["slow"] == "" || h.Version == "" || len(h.Unready) > 0 {
					t.Errorf("%+v", h)
				}
				differs = append(differs, h.Differs...)
			}
			if len(differs) != 1 || !strings.HasPrefix(differs[0], "module slow is ") {
				t.Errorf("different are %q", differs)
			}
			hosttest.Eventually(t, sitetest.Patience, "the different versions to become a problem", func() bool {
				all, err := sites[0].Client().Problems(t.Context())
				return err == nil && len(all) == 1 && all[0].Kind == host.Split
			})
			sites[0].Says("status", 1, "slow: hosts serve different versions: ", "handlers = true")
			odd.Kill()
			sites[1].AwaitHosts(2)
			if _, stderr, _ := sites[1].Do("hosts"); strings.Contains(stderr, "no answer") {
				t.Error(stderr)
			}
			first.Stop()
			sites[1].AwaitHosts(1)
			// A command needs no host of its own.
			sites[2].AwaitHosts(1)
		})
	}
}
