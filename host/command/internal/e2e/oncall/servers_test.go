package oncall_test

import (
	"fmt"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/redis/go-redis/v9"

	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

const queue = "admin.listen = 'none'\nqueues.q = { broker = 'b', retry = {} }\n"

const embedded = queue + "brokers.b = { driver = 'embedded', dir = 'data/broker' }\n"

func onServer(driver, url string) string {
	return queue + fmt.Sprintf("brokers.b = { driver = %q, url = %q }\n", driver, url)
}

// serverRows need a real server, a process or the real clock.
var serverRows = []row{
	{name: "no host runs", kind: problems.NoHost, severity: problems.Page, alerts: "Down",
		real: func(s *processes) func() {
			s.start(embedded)
			s.host.Stop()
			return func() { s.host = s.Start() }
		}},
	{name: "a host keeps crashing", kind: problems.Restarts, severity: problems.Page, alerts: "Page",
		real: func(s *processes) func() {
			s.start(embedded)
			for range 3 {
				s.host.Kill()
				s.host = s.Start()
			}
			return s.acknowledge
		}},
	{name: "a file of the broker is damaged", kind: problems.Damaged, severity: problems.Page, alerts: "Page",
		real: func(s *processes) func() {
			s.start(embedded)
			s.ExpectError("the broker has lost data")
			s.Must("send", "q", "nobody", "--delay", "24h")
			s.host.Stop()
			s.Write("data/broker/jetstream/GUESTHAND/streams/guesthand_q/msgs/1.blk", string(make([]byte, 4096)))
			s.host = s.Start()
			return s.acknowledge
		}},
	{name: "a cluster loses a host", kind: problems.Cluster, severity: problems.Page, alerts: "Page",
		real: func(s *processes) func() {
			trio := sitetest.NewTrio(s.t)
			for _, site := range trio.Sites {
				site.Puppet("nobody")
			}
			trio.Start()
			s.Site, s.host = trio.Sites[0], trio.Hosts[0]
			begin(s.t, s)
			trio.Kill(2)
			return trio.Start
		}},
	{name: "a stream has vanished", kind: problems.QueueFault, severity: problems.Page, alerts: "QueueFault",
		real: func(s *processes) func() {
			server := natstest.Start(s.t)
			conn := checktest.Must(nats.Connect(server.URL))(s.t)
			s.t.Cleanup(conn.Close)
			streams := checktest.Must(jetstream.New(conn))(s.t)
			create := func() {
				checktest.Must(streams.CreateStream(s.t.Context(), jetstream.StreamConfig{Name: "orders", Subjects: []string{"orders.>"}}))(s.t)
			}
			create()
			s.start(onServer("nats", server.URL) + "queues.r = { broker = 'b', retry = {}, nats = { stream = 'orders', subject = 'orders.>' } }")
			s.ExpectOutage()
			checktest.OK(s.t, "deleting the stream", streams.DeleteStream(s.t.Context(), "orders"))
			return create
		}},
	{name: "Redis may evict", kind: problems.Evicting, severity: problems.Ticket, alerts: "BrokerEvicts",
		real: func(s *processes) func() {
			server := redistest.Start(s.t, "maxmemory 100mb")
			client := redis.NewClient(&redis.Options{Addr: server.Addr})
			s.t.Cleanup(func() { checktest.OK(s.t, "closing the client", client.Close()) })
			set := func(policy string) {
				checktest.OK(s.t, "setting the policy", client.ConfigSet(s.t.Context(), "maxmemory-policy", policy).Err())
			}
			s.start(onServer("redis", server.URL))
			set("volatile-lru")
			return func() { set("noeviction") }
		}},
	{name: "a database is away", kind: problems.Database, severity: problems.Page, alerts: "Database",
		real: func(s *processes) func() {
			db := pgtest.Start(s.t)
			s.start(embedded+fmt.Sprintf("databases.main.url = %q", db.URL), "migrate")
			s.ExpectOutage()
			db.Kill()
			return db.Restart
		}},
	{name: "the history is away", kind: problems.History, severity: problems.Ticket, alerts: "Ticket",
		real: func(s *processes) func() {
			db := pgtest.Start(s.t)
			s.start(embedded+fmt.Sprintf("history.url = %q", db.URL), "migrate")
			s.ExpectOutage()
			db.Kill()
			return db.Restart
		}},
	{name: "a job is slow to start", kind: problems.Starting, severity: problems.Note,
		real: func(s *processes) func() {
			s.start(embedded + "limits.start_timeout = '2m'")
			// Random numbers at the start rule out a snapshot, so each run starts from scratch.
			s.Write("slow.js", "const key = crypto.getRandomValues(new Uint8Array(1)); for (let i = 0; i < 2e6; i++) key[0]++; export default () => 0")
			s.BuildFor("slow.js", "slow")
			s.AwaitLoaded("slow")
			for range 3 {
				s.Must("send", "q", "slow", "--payload", "x", "--wait")
			}
			return func() { s.Puppet("slow") }
		}},
	{name: "a setting is not in force", kind: problems.Pending, severity: problems.Note,
		real: func(s *processes) func() {
			s.start(embedded)
			s.Write("config.toml", embedded+"limits.timeout = '1m'")
			return func() { s.Must("reload") }
		}},
}
