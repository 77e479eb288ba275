package fleet_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// callees counts the requests that it answers at the same time, for each path and in all.
type callees struct {
	*httptest.Server
	mu       sync.Mutex
	now, top map[string]int
	answered int
	called   func(*http.Request) // may be nil; called with the lock
}

func newCallees(t *testing.T, takes time.Duration) *callees {
	c := &callees{now: map[string]int{}, top: map[string]int{}}
	c.Server = httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		c.count(r, 1)
		defer c.count(r, -1)
		select {
		case <-time.After(takes):
		case <-r.Context().Done(): // the host was killed
		}
	}))
	t.Cleanup(c.Close)
	return c
}

func (c *callees) count(r *http.Request, n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, what := range []string{r.URL.Path, "all"} {
		c.now[what] += n
		c.top[what] = max(c.top[what], c.now[what])
	}
	if n < 0 {
		c.answered++
	} else if c.called != nil {
		c.called(r)
	}
}

func (c *callees) done() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.answered
}

// TestSharedLimits: three hosts keep the limits of a handler together, while they are killed. A server counts the calls
// of the handlers.
func TestSharedLimits(t *testing.T) {
	t.Parallel()
	for _, driver := range []string{"nats", "redis", "postgres"} {
		t.Run(driver, func(t *testing.T) {
			t.Parallel()
			server := newCallees(t, 20*time.Millisecond)
			config := sitetest.EveryBroker[driver].Start(t) + fmt.Sprintf(`[queues.q]
broker = "b"
lease = "10s"
retry = { max_stalls = 20 }
[handlers.ask]
limits = [{ running = 2, key = "header:Tenant" }, { running = 5 }]
http = { allow = [%q], allow_private = ["127.0.0.1"] }
`, server.URL)
			sites, hosts := threeHosts(t, config)
			const n = 160
			ms := make([]drivers.Message, n)
			for i := range ms {
				tenant := fmt.Sprint("t", i%4)
				ms[i] = drivers.Message{Job: "ask", Headers: drivers.Header{"Tenant": {tenant}},
					Payload: []byte(hosttest.Asking(1, "GET "+server.URL+"/"+tenant, "", ""))}
			}
			sites[0].SendAll("q", ms)
			for i := range 2 { // the third host always runs
				hosttest.Eventually(t, 2*sitetest.Patience, "some calls", func() bool { return server.done() >= (i+1)*n/4 })
				hosts[i].Kill()
				hosts[i] = sites[i].Start()
			}
			hosttest.Eventually(t, 3*sitetest.Patience, "all messages to end", func() bool { return sites[2].Drained("q") })
			server.mu.Lock()
			defer server.mu.Unlock()
			if server.answered < n {
				t.Errorf("%d calls for %d messages", server.answered, n)
			}
			for what, maximum := range server.top {
				if limit := map[bool]int{true: 5, false: 2}[what == "all"]; maximum > limit {
					t.Errorf("%d calls at the same time for %s, the limit is %d", maximum, what, limit)
				}
			}
		})
	}
}

// The API keeps the header that a limit names. Otherwise all customers would share one start an hour.
func TestLimitByHeaderOfRequest(t *testing.T) {
	t.Parallel()
	address := drivertest.FreeAddress(t)
	s := sitetest.New(t, fmt.Sprintf(`[brokers.b]
driver = "memory"
[queues.q]
broker = "b"
[handlers.puppet]
limits = [{ rate = "1/h", key = "header:tenant" }]
[admin]
listen = %q
`, address))
	s.Puppet("puppet")
	s.Start()
	for _, tenant := range []string{"a", "b"} {
		r, err := http.NewRequest(http.MethodPost, "http://"+address+"/v1/queues/q/jobs/puppet", strings.NewReader("0"))
		if err != nil {
			t.Fatal(err)
		}
		r.Header = http.Header{"Tenant": {tenant}, "Guesthand-Id": {tenant}}
		answer, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		answer.Body.Close()
		s.Ran(tenant)
	}
}

// BenchmarkSharedLimits compares a handler without limits to one with limits that leave enough room, and to one in a fair
// queue. The messages are from 100 customers. One op is one message of each kind.
//
//	go test ./host/command/internal/e2e/fleet -run '^$' -bench SharedLimits -benchtime 3000x
func BenchmarkSharedLimits(b *testing.B) {
	for driver, start := range map[string]func(*testing.B) string{
		"nats":     func(b *testing.B) string { return natstest.Start(b).URL },
		"redis":    func(b *testing.B) string { return redistest.Start(b).URL },
		"postgres": func(b *testing.B) string { return pgtest.Start(b).URL },
	} {
		b.Run(driver, func(b *testing.B) {
			s := sitetest.New(b, fmt.Sprintf(`[brokers.b]
driver = %q
url = %q
[queues]
q = { broker = "b", retry = {} }
fair = { broker = "b", retry = {}, fair = "header:Tenant" }
[handlers.limited]
limits = [{ running = 10, key = "header:Tenant" }, { running = 100 }]
[admin]
listen = "none"
`, driver, start(b)))
			s.Puppet("free")
			s.Puppet("limited")
			s.Start()
			for name, payload := range map[string]string{"20ms": "sleep 20", "empty": "0"} {
				b.Run(name, func(b *testing.B) {
					free := drainRate(s, b.N, "q", "free", payload)
					b.ReportMetric(free, "msg/s")
					b.ReportMetric(100*drainRate(s, b.N, "q", "limited", payload)/free, "%-with-limits")
					b.ReportMetric(100*drainRate(s, b.N, "fair", "free", payload)/free, "%-if-fair")
				})
			}
		})
	}
}

// drainRate sends n messages of 100 customers, and returns how many of them ended each second.
func drainRate(s *sitetest.Site, n int, queue, job, payload string) float64 {
	ms := make([]drivers.Message, n)
	for i := range ms {
		ms[i] = drivers.Message{Job: job, Payload: []byte(payload), Headers: drivers.Header{"Tenant": {fmt.Sprint(i % 100)}}}
	}
	began := time.Now()
	for some := range slices.Chunk(ms, 500) {
		s.SendAll(queue, some)
	}
	for left := s.Depth(queue); left > 0; left = s.Depth(queue) { // rarely, because counting is work for the broker
		rest := time.Since(began) * time.Duration(left) / time.Duration(max(n-left, n/2, 1))
		time.Sleep(max(rest/2, 5*time.Millisecond))
	}
	return float64(n) / time.Since(began).Seconds()
}
