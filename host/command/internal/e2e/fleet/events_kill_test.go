package fleet_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

const eventsConfig = `%s
[brokers.s]
driver = "redis"
url = %q
[store]
broker = "s"
[admin]
listen = "none"
webhook_listen = %q
[databases.main]
url = %q
pool = 4
[queues.q]
broker = "b"
concurrency = 4
retry = { max_attempts = 10, base = "50ms", max_stalls = 1000 }
%s
[handlers.work]
sql = { database = "main", transaction = true }
[webhooks.pay]
queue = "q"
job = "work"
verify = "token"
secret = "file:secret"
id = "json:/id"
`

// Each event comes three times with changing bodies: to two hosts at once, and later to the third. The first half of the events meets no
// fault. During the second half, hosts are killed and the store is away. `make soak-webhooks` runs the full size, also on RabbitMQ, which
// has no idempotency keys.
func TestEventsUnderKills(t *testing.T) {
	t.Parallel()
	events, kills, brokers := 150, 1, []string{"nats"}
	if sitetest.Soak() {
		events, kills, brokers = 10_000, 9, []string{"nats", "rabbitmq"}
	}
	for _, driver := range brokers {
		t.Run(driver, func(t *testing.T) {
			f := newEventFleet(t, driver)
			f.deliver("calm", events)
			if got := f.rows("calm"); got != fmt.Sprint(events, " in ", events) {
				t.Errorf("without faults, the events and their rows are %s, want %d of each", got, events)
			}
			var delivering errgroup.Group
			delivering.Go(func() error { f.deliver("faulty", events); return nil })
			for i := range kills + 2 {
				hosttest.Eventually(t, 5*sitetest.Patience, "more events", func() bool { return f.answered.Load() >= int64(3*events+3*events*(i+1)/(kills+4)) })
				switch i {
				case kills / 2:
					f.store.Kill()
				case kills/2 + 1:
					f.store.Restart()
				default:
					f.hosts[i%3].Kill()
					f.hosts[i%3] = f.sites[i%3].Start()
				}
			}
			delivering.Wait()
			got := f.rows("faulty")
			if t.Logf("with faults: %s rows", got); !strings.HasPrefix(got, fmt.Sprint(events, " in ")) {
				t.Errorf("want %d events", events)
			}
		})
	}
}

type eventFleet struct {
	t         *testing.T
	db        *pgtest.Server
	store     *redistest.Server
	sites     [3]*sitetest.Site
	hosts     [3]*sitetest.Process
	addresses [3]string
	client    http.Client
	answered  atomic.Int64
}

func newEventFleet(t *testing.T, driver string) *eventFleet {
	f := &eventFleet{t: t, db: pgtest.Shared(t), store: redistest.Start(t, redistest.Killable),
		client: http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 32}}}
	t.Cleanup(f.client.CloseIdleConnections)
	f.db.Exec("CREATE TABLE payments (event text)")
	broker, lease := sitetest.EveryBroker[driver].Start(t), map[string]string{"nats": `lease = "5s"`}[driver]
	for i := range f.sites {
		f.addresses[i] = drivertest.FreeAddress(t)
		f.sites[i] = sitetest.New(t, fmt.Sprintf(eventsConfig, broker, f.store.URL, f.addresses[i], f.db.URL, lease))
		f.sites[i].Write("secret", "secret")
		f.sites[i].DatabaseHandler("payment.js", "work")
	}
	f.sites[0].ExpectOutage()
	f.sites[0].Must("migrate")
	for i, s := range f.sites {
		f.hosts[i] = s.Start()
	}
	return f
}

func (f *eventFleet) deliver(prefix string, events int) {
	for _, attempts := range [][]int{{0, 1}, {2}} {
		var posting errgroup.Group
		posting.SetLimit(16)
		for n := range events {
			for _, attempt := range attempts {
				posting.Go(func() error { return f.post(n+attempt, fmt.Sprintf(`{"id":"%s-%d","attempt":%d}`, prefix, n, attempt)) })
			}
		}
		if err := posting.Wait(); err != nil {
			f.t.Error(err)
		}
	}
}

// post repeats a request at the next host until one answers with success, as a provider behind a load balancer does.
func (f *eventFleet) post(host int, body string) error {
	for began := time.Now(); time.Since(began) < sitetest.Patience; host++ {
		req, err := http.NewRequestWithContext(f.t.Context(), "POST", "http://"+f.addresses[host%3]+"/webhooks/pay", strings.NewReader(body))
		if err != nil {
			return err
		}
		req.Header.Set("Authorization", "secret")
		if res, err := f.client.Do(req); err == nil {
			io.Copy(io.Discard, res.Body)
			if res.Body.Close(); res.StatusCode == http.StatusOK {
				f.answered.Add(1)
				return nil
			}
		}
	}
	return fmt.Errorf("no host takes %s", body)
}

// rows returns "EVENTS in ROWS" when the queue is empty.
func (f *eventFleet) rows(prefix string) string {
	hosttest.Eventually(f.t, 10*sitetest.Patience, "the queue to drain", func() bool { return f.sites[0].Drained("q") })
	return f.db.Query("SELECT count(DISTINCT event) || ' in ' || count(*) FROM payments WHERE event LIKE '" + prefix + "%'")
}
