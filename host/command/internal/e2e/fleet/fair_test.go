package fleet_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// fleetSoak is set by `make soak-fleet`, which runs the tests of several hosts at full size.
var fleetSoak = os.Getenv("GUESTHAND_FLEET_SOAK") != ""

// tenants sends messages that call a server, and notes when they do.
type tenants struct {
	*callees
	sent  []time.Time           // by the number of the message; guarded by the server's lock
	waits map[int]time.Duration // until its first call
}

func newTenants(t *testing.T) *tenants {
	c := &tenants{callees: newCallees(t, 5*time.Millisecond), waits: map[int]time.Duration{}}
	c.called = func(r *http.Request) {
		n, _ := strconv.Atoi(r.URL.RawQuery)
		if c.waits[n] == 0 {
			c.waits[n] = time.Since(c.sent[n])
		}
	}
	return c
}

// send sends n messages of a customer, and returns the number of the last.
func (c *tenants) send(s *sitetest.Site, tenant string, n int) (last int) {
	ms := make([]drivers.Message, n)
	c.mu.Lock()
	for i := range ms {
		last = len(c.sent)
		c.sent = append(c.sent, time.Now())
		ms[i] = drivers.Message{Job: "ask", Headers: drivers.Header{"Tenant": {tenant}},
			Payload: []byte(hosttest.Asking(1, fmt.Sprintf("GET %s/%s?%d", c.URL, tenant, last), "", ""))}
	}
	c.mu.Unlock()
	s.SendAll("q", ms)
	return last
}

// trickle lets fifty customers send one message each second. It returns the 99th percentile of their waits.
func (c *tenants) trickle(t *testing.T, s *sitetest.Site, seconds int, when string) time.Duration {
	tick := time.NewTicker(time.Second / 50)
	defer tick.Stop()
	numbers := make([]int, 50*seconds)
	for i := range numbers {
		<-tick.C
		numbers[i] = c.send(s, fmt.Sprint("small", i%50), 1)
	}
	waits := make([]time.Duration, len(numbers))
	hosttest.Eventually(t, 2*sitetest.Patience, "the messages of the small customers", func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		for i, n := range numbers {
			waits[i] = c.waits[n]
		}
		return !slices.Contains(waits, 0)
	})
	slices.Sort(waits)
	p99 := waits[len(waits)*99/100]
	t.Logf("%s: the fifty wait %s (median), %s (p99)", when, waits[len(waits)/2], p99)
	return p99
}

// TestFairFleet: three hosts serve one customer with a backlog and fifty without. Then they are killed again and again.
// No customer ever has more runs than its limit, and no message is lost. At full size, the fifty must not wait for the
// backlog, and the log compares their waits.
func TestFairFleet(t *testing.T) {
	t.Parallel()
	backlog, kills, seconds, lease := 1000, 1, 1, "10s"
	if fleetSoak {
		backlog, kills, seconds, lease = 100_000, 50, 30, "6s"
	}
	for _, driver := range []string{"nats", "redis", "postgres"} {
		t.Run(driver, func(t *testing.T) {
			if !fleetSoak {
				t.Parallel()
			}
			c := newTenants(t)
			sites, hosts := threeHosts(t, sitetest.EveryBroker[driver].Start(t)+fmt.Sprintf(`[queues.q]
broker = "b"
fair = "header:Tenant"
lease = %q
retry = { max_stalls = 20 }
[handlers.ask]
limits = [{ running = 5, key = "header:Tenant" }]
http = { allow = [%q], allow_private = ["127.0.0.1"] }
`, lease, c.URL))
			c.trickle(t, sites[0], 1, "at the start")
			alone := c.trickle(t, sites[0], seconds, "alone")
			var sending sync.WaitGroup
			sending.Go(func() {
				for range backlog / 500 {
					c.send(sites[1], "large", 500)
				}
			})
			c.trickle(t, sites[0], max(1, seconds/6), "while the backlog is sent")
			sending.Wait()
			beside := c.trickle(t, sites[0], seconds, "beside the backlog")
			t.Logf("their p99 is %.1f times that without the backlog", float64(beside)/float64(alone))
			if left := sites[0].Depth("q"); fleetSoak && left < backlog/10 {
				t.Errorf("the small customers were served only when %d messages of the backlog were left", left)
			}
			for i := range kills {
				before := c.done()
				for range 10 { // in batches that are too small to go straight to the subqueue
					c.send(sites[i%3], "large", 30)
				}
				hosttest.Eventually(t, 2*sitetest.Patience, "more calls", func() bool { return c.done() > before+100 })
				hosts[i%3].Kill()
				hosts[i%3] = sites[i%3].Start()
			}
			c.checkLimit(t, fmt.Sprintf("after %d kills", kills))
			hosttest.Eventually(t, time.Duration(3+backlog/2000)*sitetest.Patience, "a call for each message", func() bool {
				c.mu.Lock()
				defer c.mu.Unlock()
				return len(c.waits) == len(c.sent)
			})
			hosttest.Eventually(t, 3*sitetest.Patience, "an empty queue", func() bool { return sites[0].Drained("q") })
			c.checkLimit(t, "at the end")
		})
	}
}

func (c *tenants) checkLimit(t *testing.T, when string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	t.Logf("%s: %d calls for %d messages, at most %d at once for the large customer", when, c.answered, len(c.sent), c.top["/large"])
	for tenant, maximum := range c.top {
		if tenant != "all" && maximum > 5 {
			t.Errorf("%d calls at the same time for %s, the limit is 5", maximum, tenant)
		}
	}
}

// threeHosts starts three hosts with the handler ask.
func threeHosts(t *testing.T, config string) ([]*sitetest.Site, []*sitetest.Process) {
	sites, hosts := make([]*sitetest.Site, 3), make([]*sitetest.Process, 3)
	for i := range sites {
		sites[i] = sitetest.New(t, config+"[limits]\nmax_stalls = 20\n[admin]\nlisten = \"none\"\n")
		hosttest.Install(t, filepath.Join(sites[i].Dir, "plugins"), "ask", hosttest.HTTP(t))
		hosts[i] = sites[i].Start()
	}
	return sites, hosts
}
