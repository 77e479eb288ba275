package fleet_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

const mergeConfig = `
%s
[admin]
listen = "none"
[queues.q]
broker = "b"
concurrency = 16
lease = "10s"
retry = { max_attempts = 5, base = "20ms", max_stalls = 100 }
[handlers.job]
%s
%s
`

// mergeScript tells a server of its run. With "nap" in the payload it then sleeps, and tells it again.
const mergeScript = `export default async (m) => {
	const tell = async (body) => (await fetch(%q, { method: "POST", body })).check();
	await tell(m.text);
	if (m.text.includes("nap")) {
		await new Promise((wake) => setTimeout(wake, 3600_000));
		await tell("awake");
	}
}`

// merging is hosts whose handler is unique or debounced.
type merging struct {
	t     testing.TB
	sites []*sitetest.Site
	hosts []*sitetest.Process

	mu  sync.Mutex
	ran []string // payloads
}

func newMerging(t testing.TB, broker string, hosts int, keys string) *merging {
	m := &merging{t: t}
	server := httptest.NewServer(m)
	t.Cleanup(server.Close)
	config := fmt.Sprintf(mergeConfig, sitetest.EveryBroker[broker].Start(t), keys, sitetest.Allowing(server))
	if slices.Contains([]string{"rabbitmq", "sqs", "cloudflare"}, broker) {
		config += fmt.Sprintf("[store]\nbroker = 's'\n[brokers.s]\ndriver = 'redis'\nurl = %q\n", redistest.Start(t).URL)
	}
	if broker == "cloudflare" { // its leases cannot be extended
		config = strings.Replace(config, `lease = "10s"`, `lease = "70s"`, 1)
	}
	if broker == "memory" || broker == "embedded" {
		hosts = 1
	}
	for range hosts {
		s := sitetest.New(t, config)
		hosttest.Install(t, filepath.Join(s.Dir, "plugins"), "job", guest.JavaScript("job.js", fmt.Appendf(nil, mergeScript, server.URL)))
		m.sites, m.hosts = append(m.sites, s), append(m.hosts, s.Start())
		s.AwaitLoaded("job")
	}
	return m
}

func (m *merging) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	if body, err := io.ReadAll(r.Body); err == nil { // otherwise its host was killed
		m.mu.Lock()
		defer m.mu.Unlock()
		m.ran = append(m.ran, string(body))
	}
}

func (m *merging) runs() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.ran)
}

func (m *merging) count() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.ran)
}

// drain waits until the given payloads have run and the queue is empty, and returns all that ran. An empty queue alone
// proves nothing: RabbitMQ does not count a message on its way from a hold queue to the host.
func (m *merging) drain(payloads ...string) []string {
	m.t.Helper()
	for _, payload := range payloads {
		hosttest.Eventually(m.t, 3*sitetest.Patience, "a run of "+payload, func() bool { return slices.Contains(m.runs(), payload) })
	}
	hosttest.Eventually(m.t, 10*sitetest.Patience, "an empty queue", func() bool {
		return !slices.ContainsFunc(m.sites, func(s *sitetest.Site) bool { return !s.Drained("q") })
	})
	return m.runs()
}

// different leaves out the second run of a message. A broker may deliver one twice, as SQS does.
func different(payloads []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(payloads)))
}

func change(key, version int) string { return fmt.Sprintf(`{"key":%d,"version":%d}`, key, version) }

// send sends versions from+1 to from+n of each key.
func (m *merging) send(keys, from, n int) {
	var ms []drivers.Message
	for i := range keys * n {
		ms = append(ms, drivers.Message{Job: "job", Payload: []byte(change(i%keys, from+1+i/keys))})
	}
	for batch := range slices.Chunk(ms, 1000) {
		m.sites[0].SendAll("q", batch)
	}
}

func TestUniqueOnEveryBroker(t *testing.T) {
	t.Parallel()
	messages, hosts := 10, 1
	if sitetest.Soak() {
		messages, hosts = 1000, 3
	}
	for broker := range sitetest.EveryBroker {
		t.Run(broker, func(t *testing.T) {
			if !sitetest.Soak() && broker != "redis" {
				t.Skip("make soak-merge runs it")
			}
			t.Parallel()
			m := newMerging(t, broker, hosts, "unique = 'json:/key'\nlimits = [{ running = 1, key = 'json:/key' }]")
			s := m.sites[0]
			s.Must("pause", "q")
			hosttest.Eventually(t, sitetest.Patience, "all hosts to see the pause", func() bool {
				return !slices.ContainsFunc(m.sites, func(s *sitetest.Site) bool { return !s.Queue("q").Paused })
			})
			m.send(1, 0, messages)
			s.Must("resume", "q")
			hosttest.Eventually(t, 10*sitetest.Patience, "a run", func() bool { return m.count() > 0 })
			if ran := different(m.drain()); len(ran) != 1 {
				t.Fatalf("%d messages ran, want 1", len(ran))
			}
			hosttest.Eventually(t, sitetest.Patience, "the merged messages in the ledger", func() bool {
				return len(s.Runs("--outcome", "merged", "-n", "1000")) >= messages-1 // SQS may deliver one twice
			})
			row := s.Runs("--outcome", "merged", "-n", "1")[0]
			if _, text, status := s.Do("runs", "--id", row.ID, "--wait"); status != 0 || !strings.Contains(text, "was merged into message ") {
				t.Errorf("the wait for a merged message: status %d, %s", status, text)
			}
			s.SendAll("q", []drivers.Message{{Job: "job", Payload: []byte(change(0, 0))},
				{Job: "job", Payload: []byte("a")}, {Job: "job", Payload: []byte("b")}})
			hosttest.Eventually(t, sitetest.Patience, "three more runs", func() bool { return len(different(m.runs())) >= 4 })
			if ran := different(m.drain()); len(ran) != 4 {
				t.Errorf("after a new message, and two without a key: %q", ran)
			}
		})
	}
}

func TestDebounceOnEveryBroker(t *testing.T) {
	t.Parallel()
	for broker := range sitetest.EveryBroker {
		t.Run(broker, func(t *testing.T) {
			t.Parallel()
			m := newMerging(t, broker, 1, "debounce = { key = 'json:/key', wait = '1s' }")
			m.send(2, 0, 5)
			// A starved host may take longer than the wait to see the next message, so the count is not exact.
			if ran := m.drain(change(0, 5), change(1, 5)); len(ran) > 6 {
				t.Errorf("these ran: %q", ran)
			}
		})
	}
}

func TestDebounceFinishesDurableRuns(t *testing.T) {
	t.Parallel()
	m := newMerging(t, "embedded", 1, "durable = true\nlimits = [{ running = 1 }]\ndebounce = { key = 'json:/key', wait = '100ms' }")
	s, first := m.sites[0], `{"key":0,"nap":true}`
	s.SendAll("q", []drivers.Message{{ID: "first", Job: "job", Payload: []byte(first)}})
	hosttest.Eventually(t, sitetest.Patience, "the sleep", func() bool { return len(s.Runs("--id", "first")) > 0 })
	m.send(1, 0, 1)
	hosttest.Eventually(t, sitetest.Patience, "the newer message", func() bool { return len(m.runs()) == 2 })
	s.Must("promote", "q", "first")
	if ran := m.drain(); !slices.Equal(ran, []string{first, change(0, 1), "awake"}) {
		t.Errorf("these ran: %q", ran)
	}
}

func TestDebounceUnderKill(t *testing.T) {
	if !sitetest.Soak() {
		t.Skip("make soak-merge runs it")
	}
	t.Parallel()
	const keys, versions, kills = 100, 100, 10
	for _, broker := range []string{"nats", "redis", "postgres", "rabbitmq"} {
		t.Run(broker, func(t *testing.T) {
			t.Parallel()
			m := newMerging(t, broker, 3, "debounce = { key = 'json:/key', wait = '30s' }")
			kill := func(i int) {
				m.hosts[i].Kill()
				m.hosts[i] = m.sites[i].Start()
			}
			for round := range kills {
				m.send(keys, round*versions/kills, versions/kills)
				kill(round % 3)
			}
			hosttest.Eventually(t, 10*sitetest.Patience, "the first run", func() bool { return len(m.runs()) > 0 })
			kill(1)
			var last []string
			for key := range keys {
				last = append(last, change(key, versions))
			}
			ran := m.drain(last...)
			if t.Logf("%d runs", len(ran)); len(ran) > 5*keys {
				t.Errorf("more than %d runs", 5*keys)
			}
		})
	}
}

// The processor time of a host with its embedded broker, for one message of each key.
func BenchmarkDebounceKeys(b *testing.B) {
	for _, keys := range []int{10_000, 100_000} {
		b.Run(fmt.Sprint(keys), func(b *testing.B) {
			for b.Loop() {
				m := newMerging(b, "embedded", 1, "debounce = { key = 'json:/key', wait = '5s' }")
				before := m.sites[0].Metric("process_cpu_seconds_total")
				m.send(keys, 0, 1)
				// Each count of the queue makes the broker read up to 1,000 tallies, so drain comes only at the end.
				hosttest.Eventually(b, 10*sitetest.Patience, "a run for each key", func() bool { return m.count() >= keys })
				m.drain()
				b.ReportMetric(m.sites[0].Metric("process_cpu_seconds_total")-before, "cpu-s")
			}
		})
	}
}
