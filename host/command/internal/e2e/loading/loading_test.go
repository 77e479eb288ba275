package loading_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
)

const crowdConfig = "loaded = 3\n" + sitetest.Embedded + `
[admin]
listen = "none"
[limits]
compile_time = "20m"
start_timeout = "2m"
[store]
handlers = true
key = "file:key"
[queues.q]
broker = "b"
concurrency = 8
retry = { max_attempts = 1 }
[queues.fair]
broker = "b"
fair = "header:Customer"
retry = { max_attempts = 1 }
`

// addScripts installs the jobs PREFIX0 and so on, each of which answers with its name.
func addScripts(s *sitetest.Site, file, source, prefix string, n int) (jobs []string) {
	for i := range n {
		job := fmt.Sprint(prefix, i)
		s.Write(file, strings.ReplaceAll(source, "NAME", job))
		s.Must("build", file, "-o", s.Plugin(job+".wasm"), "--no-start")
		jobs = append(jobs, job)
	}
	return jobs
}

// handlers returns how many handlers are ready, and how many of them are in memory.
func handlers(s *sitetest.Site) (ready, loaded int) {
	all, err := s.Client().Handlers(s.T.Context())
	if err != nil {
		s.T.Fatal(err)
	}
	for _, h := range all {
		if h.State == plugindir.Ready {
			ready++
		}
		if h.State == plugindir.Ready && !h.Idle {
			loaded++
		}
	}
	return ready, loaded
}

func awaitReady(s *sitetest.Site, n int) {
	s.T.Helper()
	hosttest.Eventually(s.T, 20*sitetest.Patience, "all handlers to be checked", func() bool {
		ready, _ := handlers(s)
		return ready == n
	})
}

// drain sends messages to all jobs in turn. Each must succeed in its first attempt, with its own handler's answer.
func drain(t *testing.T, s *sitetest.Site, queue string, answers map[string]string) {
	t.Helper()
	var ms []drivers.Message
	for range 3 {
		for job := range answers {
			ms = append(ms, drivers.Message{Job: job, Headers: drivers.Header{"Customer": {job}}})
		}
	}
	before := len(s.Runs("--queue", queue, "--limit", "1000"))
	s.SendAll(queue, ms)
	hosttest.Eventually(t, 5*sitetest.Patience, "the queue to be drained", func() bool { return s.Drained(queue) })
	runs := s.Runs("--queue", queue, "--limit", "1000")
	if len(runs) != before+len(ms) {
		t.Fatalf("%d messages have had %d runs", len(ms), len(runs)-before)
	}
	for _, r := range runs[:len(ms)] {
		if r.Outcome != "success" || r.Attempt != 1 || string(r.Result) != answers[r.Job] {
			t.Errorf("attempt %d of %s: %s, %q, %s; want %q at once", r.Attempt, r.Job, r.Outcome, r.Result, r.Error, answers[r.Job])
		}
	}
}

func TestMoreHandlersThanFit(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, crowdConfig)
	s.ExpectError("plugin refused")
	s.Write("key", "sixteen or more random characters")
	answers := map[string]string{"go": "attempt 1"}
	s.Puppet("go")
	for _, job := range append(addScripts(s, "job.ts", `export default (): string => "NAME";`, "ts", 10),
		addScripts(s, "job.py", "def handle(message):\n    return 'NAME'\n", "py", 2)...) {
		answers[job] = job
	}
	p := s.Start()
	for i := range 3 {
		job := fmt.Sprint("deployed", i)
		s.Write("next.wasm", string(sitetest.Lettered(t, byte('A'+i))))
		s.Must("deploy", "next.wasm", "--job", job)
		answers[job] = fmt.Sprintf("version %c", 'A'+i)
	}
	awaitReady(s, len(answers))
	drain(t, s, "q", answers)
	hosttest.Eventually(t, sitetest.Patience, "at most three modules in memory", func() bool {
		_, loaded := handlers(s)
		return loaded <= 3
	})

	p.Stop()
	p = s.Start()
	awaitReady(s, len(answers))
	if _, loaded := handlers(s); loaded != 0 || p.Count("plugin loaded") != 0 {
		t.Errorf("after a restart, %d modules are in memory, and %d were checked again; want none", loaded, p.Count("plugin loaded"))
	}

	// The version that serves is then neither in memory nor in the plug-in directory.
	s.Rename("ts0.wasm", []byte("garbage"))
	s.Refused("ts0", "")
	drain(t, s, "fair", answers)
	if out, _, _ := s.Do("check"); strings.Count(out, "ts") < 10 || strings.Count(out, "error") != 1 {
		t.Errorf("check must list each handler, and one error:\n%s", out)
	}
}

// A worker instance keeps state between its messages, and may work meanwhile.
func TestWorkerInstancesStayLoaded(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, strings.Replace(crowdConfig, "loaded = 3", "loaded = 1", 1)+"[handlers.counter0]\ninstances = 'worker'\nconcurrency = 1\n")
	s.Write("key", "sixteen or more random characters")
	addScripts(s, "job.js", `let n = 0; export default () => String(++n);`, "counter", 1)
	for _, job := range []string{"a", "b"} {
		s.Put(job+".wasm", sitetest.Lettered(t, 'A'))
	}
	s.Start()
	awaitReady(s, 3)
	for _, want := range []string{"1", "2"} {
		if got := s.Must("send", "q", "counter0", "--payload", "x", "--wait"); strings.TrimSpace(got) != want {
			t.Errorf("the worker instance has counted %q, want %s", got, want)
		}
		drain(t, s, "fair", map[string]string{"a": "version A", "b": "version A"})
		hosttest.Eventually(t, sitetest.Patience, "the others to be dropped", func() bool { return s.Handler("a").Idle && s.Handler("b").Idle })
	}
}

// A durable message waits for its signal while its handler is dropped. It then goes on without repeating its request.
func TestDurableRunsAndRecordsOfADroppedHandler(t *testing.T) {
	t.Parallel()
	var charges atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { charges.Add(1) }))
	defer server.Close()
	s := sitetest.New(t, strings.Replace(crowdConfig, "loaded = 3", "loaded = 1", 1)+
		"[handlers.recorded0]\nrecord = { share = 1 }\n[handlers.order0]\ndurable = true\n"+sitetest.Allowing(server))
	s.Write("key", "sixteen or more random characters")
	addScripts(s, "job.js", `export default () => "NAME";`, "recorded", 1)
	addScripts(s, "job.js", fmt.Sprintf(`export default async () => {
		await fetch(%q, {method: "POST"});
		await guesthand.awaitSignal("paid", 3600000);
	};`, server.URL), "order", 1)
	s.Put("other.wasm", sitetest.Lettered(t, 'A'))
	s.Start()
	awaitReady(s, 3)
	id := s.SendTo("q", "order0", "x")
	hosttest.Eventually(t, sitetest.Patience, "the order to wait", func() bool { return len(s.Runs("--id", id, "--outcome", "delay")) > 0 })
	drain(t, s, "fair", map[string]string{"recorded0": "recorded0"})
	hosttest.Eventually(t, sitetest.Patience, "both handlers to be dropped", func() bool {
		drain(t, s, "fair", map[string]string{"other": "version A"})
		return s.Handler("order0").Idle && s.Handler("recorded0").Idle
	})
	s.Must("signal", "q", "paid")
	s.Must("runs", "--id", id, "--wait")
	if n := charges.Load(); n != 1 {
		t.Errorf("the durable message has made its request %d times, want once", n)
	}
	s.ReplaysAlike("recorded0", 3)
}

func TestViewsOfManyHandlers(t *testing.T) {
	t.Parallel()
	const many = 600
	s := sitetest.New(t, sitetest.PlainConfig)
	s.Put("h000.wasm", hosttest.Noop(t))
	for i := 1; i < many; i++ {
		if err := os.Link(s.Plugin("h000.wasm"), filepath.Join(s.Dir, "plugins", fmt.Sprintf("h%03d.wasm", i))); err != nil {
			t.Fatal(err)
		}
	}
	s.Start()
	awaitReady(s, many)
	s.Must("send", "q", "h599", "--payload", "x", "--wait")
	get := func(path string) []byte {
		text, err := s.Get(path)
		if err != nil {
			t.Fatal(err)
		}
		return []byte(text)
	}
	scrape := get("/metrics")
	if n := bytes.Count(scrape, []byte("\nguesthand_")); n > 300 || !bytes.Contains(scrape, []byte(`job="h599",outcome="success"`)) {
		t.Errorf("/metrics has %d series; want few, among them those of the job that has run", n)
	}
	for _, path := range []string{"/v1/handlers", "/v1/setup", "/v1/overview"} {
		var page struct {
			Items, Handlers []struct{ Job string }
			Total           int
			Next            string
		}
		if err := json.Unmarshal(get(path+"?search=H5&after=h549&limit=2"), &page); err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(append(page.Items, page.Handlers...), page.Total, " ", page.Next); got != "[{h550} {h551}] 100 h551" {
			t.Errorf("%s: the page has %s", path, got)
		}
	}
}
