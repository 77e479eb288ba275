package main

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/guesthand/guesthand/cmd/guesthand/internal/operate"
	"github.com/guesthand/guesthand/host/hosttest"
)

const rollingConfig = `
[store]
key = "file:store.key"
[queues.q]
broker = "b"
concurrency = 4
lease = "2m"
[admin]
listen = "none"
`

const rollingHandler = `
[handlers.%[1]s]
durable = true
start_timeout = "5m"
config = { shop = "%[2]s", plan = "basic" }
secrets = { KEY = "file:key" }
http = { allow = ["%[2]s"], allow_private = ["127.0.0.1"] }
`

// rollingModules builds a version of testdata/rolling in each language.
func rollingModules(t *testing.T, version string) map[string][]byte {
	all := map[string][]byte{"go": buildGuest(t, "rolling", "-ldflags=-X main.version="+version)}
	s := newSite(t, "")
	for _, language := range []string{"ts", "py"} {
		source, err := os.ReadFile("testdata/rolling/order." + language)
		if err != nil {
			t.Fatal(err)
		}
		s.write("order."+language, strings.Replace(string(source), ` = "one"`, fmt.Sprintf(" = %q", version), 1))
		s.must("build", "--no-start", "order."+language, "-o", "order.wasm")
		if all[language], err = os.ReadFile(filepath.Join(s.dir, "order.wasm")); err != nil {
			t.Fatal(err)
		}
	}
	return all
}

// orderBook has the requests for each order, as "path version plan".
type orderBook struct {
	mu       sync.Mutex
	requests map[string][]string
	lastKey  map[string]string
}

func (b *orderBook) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	order, rest, _ := strings.Cut(string(body), " ")
	b.mu.Lock()
	defer b.mu.Unlock()
	b.requests[order], b.lastKey[order] = append(b.requests[order], r.URL.Path+" "+rest), r.URL.Query().Get("key")
}

// Messages sleep on three hosts. One host after the other gets a version that returns early, a new secret and another
// setting, and each time a third of the messages wakes up. So do orders that began during the deploy.
func TestDurableRollingDeploy(t *testing.T) {
	t.Parallel()
	count := 9
	if soak() {
		count = 300
	}
	book := &orderBook{requests: map[string][]string{}, lastKey: map[string]string{}}
	server := httptest.NewServer(book)
	t.Cleanup(server.Close)
	jobs, one, two := []string{"go", "ts", "py"}, rollingModules(t, "one"), rollingModules(t, "two")
	config := everyBroker["nats"].start(t) + rollingConfig
	for _, job := range jobs {
		config += fmt.Sprintf(rollingHandler, job, server.URL)
	}
	sites := make([]*site, 3)
	for i := range sites {
		s := newSite(t, config)
		s.write("store.key", "sixteen or more random characters")
		s.write("key", "first-secret")
		s.start()
		s.deployAll(one)
		sites[i] = s
	}
	first := sites[0]
	first.awaitHosts(len(sites))
	// begin sends orders, and returns their ids when they sleep.
	begin := func(prefix string, n int) (ids []string) {
		for i := range n {
			ids = append(ids, first.sendTo("q", jobs[i%len(jobs)], fmt.Sprint(prefix, i)))
		}
		for _, id := range ids {
			hosttest.Eventually(t, 5*patience, "the sleep of "+id, func() bool { return len(first.runs("--id", id)) > 0 })
		}
		return ids
	}
	old, third := begin("old", count), count/3
	for i, s := range sites {
		s.deployAll(two)
		s.write("key", "second-secret")
		s.write("config.toml", strings.ReplaceAll(config, "basic", "premium"))
		s.must("reload")
		for _, id := range append(begin(fmt.Sprintf("new%d-", i), third), old[i*third:][:third]...) {
			first.ask(operate.NewPromote, "q", id)
		}
	}
	hosttest.Eventually(t, 5*patience, "the queue to be empty", func() bool { return first.drained("q") })

	if letters := first.dead("q"); len(letters) > 0 {
		t.Errorf("%d dead letters, the first: %s", len(letters), letters[0].Reason)
	}
	book.mu.Lock()
	defer book.mu.Unlock()
	if len(book.requests) != 2*count {
		t.Errorf("%d orders, want %d", len(book.requests), 2*count)
	}
	for order, got := range book.requests {
		if len(got) != 2 || !strings.HasPrefix(got[0], "/charge ") || got[1] != strings.Replace(got[0], "/charge", "/ship", 1) {
			t.Errorf("%s: %q", order, got)
		}
	}
	for i := count - third; i < count; i++ { // these woke up when all hosts had the new secret
		if key := book.lastKey[fmt.Sprint("old", i)]; key != "second-secret" {
			t.Errorf("order %d was shipped with %q", i, key)
		}
	}
}

// deployAll lets the site's host serve modules, which are given by their jobs.
func (s *site) deployAll(modules map[string][]byte) {
	s.t.Helper()
	for job, wasm := range modules {
		s.write(job+".wasm", string(wasm))
		s.must("deploy", job+".wasm")
	}
}
