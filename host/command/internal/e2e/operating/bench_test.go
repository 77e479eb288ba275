package operating_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
	"github.com/guesthand/guesthand/host/command/internal/bench"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// benchKeys are the keys of bench --json. Scripts read them, so keys may be added, but not changed.
const benchKeys = `broker
concurrency
count
drain.alloc_bytes
drain.allocs
drain.cpu_us
drain.memory_bytes
drain.per_second
drain.receive_us
drain.run_us
drain.seconds
drain.settle_us
driver
enqueue.per_second
enqueue.seconds
handler.dialect
handler.digest
handler.instances
handler.job
handler.size_bytes
latency.count
latency.enqueue_to_receive_ms.max
latency.enqueue_to_receive_ms.p50
latency.enqueue_to_receive_ms.p90
latency.enqueue_to_receive_ms.p99
latency.enqueue_to_start_ms.max
latency.enqueue_to_start_ms.p50
latency.enqueue_to_start_ms.p90
latency.enqueue_to_start_ms.p99
latency.per_second
latency.seconds
latency.start_to_settled_ms.max
latency.start_to_settled_ms.p50
latency.start_to_settled_ms.p90
latency.start_to_settled_ms.p99
ledger
machine.arch
machine.cpu
machine.cpus
machine.go
machine.kernel
machine.load
machine.memory_bytes
machine.os
page
results
size_bytes
version
wait_ms`

// keysOf returns the keys of an object and of the objects inside it, joined with dots.
func keysOf(v any, prefix string) (keys []string) {
	object, ok := v.(map[string]any)
	if !ok {
		return []string{strings.TrimSuffix(prefix, ".")}
	}
	for _, k := range slices.Sorted(maps.Keys(object)) {
		keys = append(keys, keysOf(object[k], prefix+k+".")...)
	}
	return keys
}

func benched(t *testing.T, text string) bench.Report {
	t.Helper()
	all := sitetest.Lines[bench.Report](t, text)
	if len(all) != 1 {
		t.Fatalf("%d reports", len(all))
	}
	return all[0]
}

func TestBench(t *testing.T) {
	s := &sitetest.Site{T: t, Dir: t.TempDir()} // without a configuration
	for _, args := range [][]string{
		{"--broker", "memory"},
		{"--broker", "memory", "--ledger", "--results", "--page", "--instances", "reuse", "--concurrency", "3"},
		{"--broker", "embedded"},
	} {
		t.Run(strings.Join(args, " "), func(t *testing.T) {
			text := s.Must(append([]string{"bench", "--json", "--count", "700", "--size", "2KiB", "--rate", "200", "--for", "500ms"}, args...)...)
			var v any
			if err := json.Unmarshal([]byte(text), &v); err != nil {
				t.Fatal(err)
			}
			if keys := strings.Join(keysOf(v, ""), "\n"); keys != benchKeys {
				t.Errorf("the keys are\n%s", keys)
			}
			r := benched(t, text)
			if r.Driver != args[1] || r.Count != 700 || r.SizeBytes != 2048 || r.Handler.Job != "sum" || r.Handler.Dialect != "native" {
				t.Errorf("%+v", r)
			}
			if r.Enqueue.PerSecond <= 0 || r.Drain.PerSecond <= 0 || r.Drain.RunMicros <= 0 || r.Drain.Allocs <= 0 {
				t.Errorf("rates %+v %+v", r.Enqueue, r.Drain)
			}
			if runtime.GOOS == "linux" && r.Drain.Memory == 0 {
				t.Error("no figure for memory")
			}
			l := r.Latency
			if l == nil || l.Count < 1 || l.PerSecond > 200 || l.EnqueueToStart.P50 <= 0 || l.EnqueueToStart.Max < l.EnqueueToStart.P99 || l.StartToSettled.P50 <= 0 {
				t.Errorf("latency %+v", l)
			}
			if len(args) > 2 && (!r.Ledger || !r.Page || r.Handler.Instances != "reuse" || r.Concurrency != 3) {
				t.Errorf("not as asked: %+v", r)
			}
		})
	}
	if text := s.Must("bench", "--broker", "memory", "--count", "50", "--rate", "0"); !strings.Contains(text, "drain  ") || strings.Contains(text, "P50") {
		t.Errorf("for people, without latency:\n%s", text)
	}
	if left, err := os.ReadDir(s.Dir); err != nil || len(left) != 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}

// postSite has the handler of bench --wait as a plug-in of the user's, which posts to a server.
func postSite(t *testing.T, server http.HandlerFunc) *sitetest.Site {
	web := httptest.NewServer(server)
	t.Cleanup(web.Close)
	s := sitetest.New(t, sitetest.PlainConfig+fmt.Sprintf(`[handlers.mine]
concurrency = 4
config = { url = %q }
http = { allow = [%[1]q], allow_private = ["127.0.0.1/32"] }
`, web.URL))
	s.Write("mine.wasm", string(sitetest.TreeFile(t, sitetest.PostHandler)))
	return s
}

// With --wait, the user's handler posts to the benchmark's server and not to its real one.
func TestBenchWaitsForItsOwnServer(t *testing.T) {
	t.Parallel()
	s := postSite(t, func(http.ResponseWriter, *http.Request) { t.Error("the real server got a request") })
	r := benched(t, s.Must("bench", "--json", "--broker", "memory", "--plugin", "mine.wasm", "--wait", "50ms",
		"--concurrency", "1000", "--count", "8", "--rate", "0"))
	if r.Concurrency != 4 || r.Drain.RunMicros < 50_000 {
		t.Errorf("%d at the same time, %.0f us each", r.Concurrency, r.Drain.RunMicros)
	}
}

func TestBenchStopsAtALateFailure(t *testing.T) {
	t.Parallel()
	var requests atomic.Int64
	s := postSite(t, func(w http.ResponseWriter, _ *http.Request) {
		if requests.Add(1) > 8 {
			w.WriteHeader(http.StatusInternalServerError)
		}
	})
	p := s.Launch(s.Command("bench", "--broker", "memory", "--plugin", "mine.wasm", "--count", "8", "--rate", "10", "--for", "1h"))
	if status := p.Wait(); status != sitetest.ExitNotFine || p.Count("a run did not succeed") != 1 {
		t.Errorf("status %d: %s", status, p.Tail())
	}
}

// A benchmark does not touch the messages that are already on the broker.
func TestBenchOnEveryBroker(t *testing.T) {
	t.Parallel()
	for name, broker := range sitetest.EveryBroker {
		if name == "memory" {
			continue
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := sitetest.New(t, broker.Start(t)+"[queues.q]\nbroker = \"b\"\nconcurrency = 5\nlease = \"75s\"\n[admin]\nlisten = \"none\"\n")
			s.Must("send", "q", "sum", "--count", "3")
			r := benched(t, s.Must("bench", "--queue", "q", "--json", "--count", "200", "--rate", "50", "--for", "200ms"))
			if r.Driver != name || r.Concurrency != 5 || r.Latency == nil {
				t.Errorf("%+v", r)
			}
			if q := s.Queue("q"); q.Depth != 3 || q.Dead != 0 {
				t.Errorf("the user's queue: %+v", q)
			}
		})
	}
}

// streams returns the names of a server's streams.
func streams(t *testing.T, url string) (names []string) {
	t.Helper()
	nc, err := nats.Connect(url)
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	js, err := jetstream.New(nc)
	if err != nil {
		t.Fatal(err)
	}
	list := js.StreamNames(t.Context())
	for name := range list.Name() {
		names = append(names, name)
	}
	if err := list.Err(); err != nil {
		t.Fatal(err)
	}
	slices.Sort(names)
	return names
}

// A benchmark leaves nothing on the broker, whether it completes, fails, or is stopped.
func TestBenchLeavesNothing(t *testing.T) {
	t.Parallel()
	server := natstest.Start(t)
	s := sitetest.New(t, fmt.Sprintf("[brokers.b]\ndriver = \"nats\"\nurl = %q\n[queues.q]\nbroker = \"b\"\n"+
		"[schedules.tick]\nevery = \"1s\"\nqueue = \"q\"\njob = \"sum\"\n", server.URL))
	s.Must("send", "q", "sum")
	before := streams(t, server.URL)
	clean := func(what string) {
		t.Helper()
		if after := streams(t, server.URL); !slices.Equal(before, after) {
			t.Errorf("%s left %v, there were %v", what, after, before)
		}
	}
	if _, stderr, status := s.Do("bench", "--queue", "q", "--count", "500", "--for", "2s"); status != 0 || strings.Contains(stderr, "schedule") {
		t.Errorf("status %d\n%s", status, stderr)
	}
	clean("one that ended")

	s.Write("broken.wasm", "this is not a module")
	if _, stderr, status := s.Do("bench", "--queue", "q", "--plugin", "broken.wasm"); status != 2 || !strings.Contains(stderr, "broken.wasm: ") {
		t.Errorf("no module: status %d\n%s", status, stderr)
	}
	clean("one without a module")

	hosttest.Install(t, s.Dir, "puppet", hosttest.Puppet(t))
	_, stderr, status := s.Do("bench", "--queue", "q", "--plugin", "puppet.wasm", "--payload", "12;no such order", "--count", "10")
	if status != 1 || !strings.Contains(stderr, "a run did not succeed: permanent: no such order") {
		t.Errorf("a handler that fails: status %d\n%s", status, stderr)
	}
	clean("one that failed")

	c := s.Command("bench", "--queue", "q", "--count", "1000", "--rate", "1", "--for", "1h")
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	hosttest.Eventually(t, sitetest.Patience, "its stream", func() bool { return len(streams(t, server.URL)) > len(before) })
	if err := c.Process.Signal(syscall.SIGINT); err != nil {
		t.Fatal(err)
	}
	if err := c.Wait(); c.ProcessState.ExitCode() != 1 {
		t.Errorf("after Ctrl-C: %v", err)
	}
	clean("one that was stopped")
}

func TestBenchSaysOnceWhatIsFull(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, "[brokers.b]\ndriver = \"memory\"\n[queues.q]\nbroker = \"b\"\n")
	_, stderr, status := s.Do("bench", "--broker", "memory", "--count", "100300", "--rate", "0")
	if n := strings.Count(stderr, "the memory driver takes"); status != 1 || n != 1 {
		t.Errorf("status %d, said %d times:\n%.1000s", status, n, stderr)
	}
}
