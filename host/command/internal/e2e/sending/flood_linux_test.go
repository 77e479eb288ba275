package sending_test

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/config"
)

// floods are the programs of testdata/sending/flood.
var floods = []struct {
	language, command string
	project           func(testing.TB, ...string) *project
}{
	{"go", "flood/flood", goFlood},
	{"node", "node flood/flood.mjs", nodeProject},
	{"python", `"$PYTHON" flood/flood.py`, pythonProject},
}

func goFlood(t testing.TB, env ...string) *project {
	p := newProject(t, env...)
	p.run(`go build -C "$ROOT" -ldflags '-s -w' -o "$PWD/flood/flood" ./host/command/internal/e2e/testdata/sending/flood`)
	return p
}

// idleHost takes messages for the queue q, and runs none.
type idleHost struct {
	site    *sitetest.Site
	process *sitetest.Process
	address string
}

func startIdle(t testing.TB, broker string) idleHost {
	address := drivertest.FreeAddress(t)
	s := sitetest.New(t, broker+fmt.Sprintf("[queues.q]\nbroker = \"b\"\n[admin]\nlisten = %q\n", address))
	s.Restless("the queue stays paused")
	s.Must("pause", "q") // before the start, so that the host has no open read
	return idleHost{s, s.Start(), address}
}

// lossyProxy forwards each request, and closes the connection instead of answering if drop says so.
func lossyProxy(t *testing.T, address string, drop func() bool) string {
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: address})
	proxy.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, err error) {
		http.Error(w, err.Error(), http.StatusBadGateway)
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if drop() {
			proxy.ServeHTTP(httptest.NewRecorder(), r)
			panic(http.ErrAbortHandler)
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	return server.URL
}

// Each message is enqueued once, although answers are lost and one of two hosts is killed during a request. A soak
// sends the messages one by one.
func TestSendsSurviveLostAnswers(t *testing.T) {
	t.Parallel()
	const count = 10_000
	size, dropEvery := 100, int64(7)
	if sitetest.Soak() {
		size, dropEvery = 1, 50
	}
	for _, flood := range floods {
		t.Run(flood.language, func(t *testing.T) {
			p := flood.project(t)
			broker := sitetest.EveryBroker["redis"].Start(t)
			doomed, survivor := startIdle(t, broker), startIdle(t, broker)
			var first, second atomic.Int64
			var killing sync.WaitGroup
			killAt := int64(count/size/5 + 1)
			urls := lossyProxy(t, doomed.address, func() bool {
				n := first.Add(1)
				if n == killAt {
					killing.Go(doomed.process.Kill)
				}
				return n%dropEvery == 0
			})
			urls += "," + lossyProxy(t, survivor.address, func() bool { return second.Add(1)%dropEvery == 0 })

			p.run(fmt.Sprint(flood.command, " client ", count, size), "GUESTHAND_URL="+urls)
			if first.Load() <= killAt || second.Load() < dropEvery {
				t.Fatalf("the hosts got %d and %d requests, want enough for a kill and lost answers", first.Load(), second.Load())
			}
			killing.Wait()
			if depth := survivor.site.Queue("q").Depth; depth != count {
				t.Fatalf("the queue has %d messages, want %d", depth, count)
			}
			expectDistinct(t, survivor.site, count)
		})
	}
}

// expectDistinct receives messages from the broker, and fails if two have the same number.
func expectDistinct(t *testing.T, s *sitetest.Site, count int) {
	c, err := config.Load(filepath.Join(s.Dir, "config.toml"), cli.StandardKinds)
	check(t, err)
	brokers := host.NewBrokers(c, drivers.OpenOptions{Worker: "counter", Logger: slog.New(slog.DiscardHandler)}, drivers.QueueOptions{})
	defer func() { check(t, brokers.Close(t.Context())) }()
	q, err := brokers.Queue(t.Context(), "q")
	check(t, err)
	for seen := map[int]bool{}; len(seen) < count; {
		deliveries, err := q.Receive(t.Context(), 1000)
		check(t, err)
		for _, d := range deliveries {
			var payload struct{ N int }
			check(t, json.Unmarshal(d.Payload, &payload))
			if seen[payload.N] {
				t.Fatalf("message %d was enqueued twice", payload.N)
			}
			seen[payload.N] = true
		}
	}
}

// BenchmarkClients compares each client with hand-written HTTP calls, both with keys and both without. One iteration
// is a round of 100,000 messages for each, on the embedded broker. The figures are medians.
func BenchmarkClients(b *testing.B) {
	count := 100_000
	if testing.Short() {
		count = 2000
	}
	for _, flood := range floods {
		b.Run(flood.language, func(b *testing.B) {
			p := flood.project(b)
			measure := func(mode string, count int) (seconds, mebibytes float64) {
				h := startIdle(b, sitetest.Embedded)
				defer h.process.Kill()
				out := p.run(fmt.Sprintf("%s %s %d 1000", flood.command, mode, count), "GUESTHAND_URL=http://"+h.address)
				var kibibytes float64
				check(b, errorOf(fmt.Sscan(out, &seconds, &kibibytes)))
				return seconds, kibibytes / 1024
			}
			rounds := map[string][]float64{}
			for b.Loop() {
				own, memory := measure("client", count)
				hand, _ := measure("hand", count)
				ownKeyless, _ := measure("client-keyless", count)
				handKeyless, _ := measure("hand-keyless", count)
				_, halfway := measure("client", count/2)
				for unit, value := range map[string]float64{"messages/s": float64(count) / own, "ratio": hand / own,
					"ratio-keyless": handKeyless / ownKeyless, "ratio-to-keyless": handKeyless / own, "MiB": memory, "MiB-halfway": halfway} {
					rounds[unit] = append(rounds[unit], value)
				}
			}
			for unit, values := range rounds {
				slices.Sort(values)
				b.ReportMetric(values[len(values)/2], unit)
			}
		})
	}
}
