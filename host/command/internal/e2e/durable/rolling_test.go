package durable_test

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

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/command/internal/operate"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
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
	all := map[string][]byte{"go": sitetest.BuildGuest(t, "rolling", "-ldflags=-X main.version="+version)}
	s := sitetest.New(t, "")
	for _, language := range []string{"ts", "py"} {
		source, err := os.ReadFile("testdata/rolling/order." + language)
		if err != nil {
			t.Fatal(err)
		}
		s.Write("order."+language, strings.Replace(string(source), ` = "one"`, fmt.Sprintf(" = %q", version), 1))
		s.Must("build", "--no-start", "order."+language, "-o", "order.wasm")
		if all[language], err = os.ReadFile(filepath.Join(s.Dir, "order.wasm")); err != nil {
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
	if sitetest.Soak() {
		count = 300
	}
	book := &orderBook{requests: map[string][]string{}, lastKey: map[string]string{}}
	server := httptest.NewServer(book)
	t.Cleanup(server.Close)
	jobs, one, two := []string{"go", "ts", "py"}, rollingModules(t, "one"), rollingModules(t, "two")
	config := sitetest.EveryBroker["nats"].Start(t) + rollingConfig
	for _, job := range jobs {
		config += fmt.Sprintf(rollingHandler, job, server.URL)
	}
	sites := make([]*sitetest.Site, 3)
	for i := range sites {
		s := sitetest.New(t, config)
		s.Write("store.key", "sixteen or more random characters")
		s.Write("key", "first-secret")
		s.Start()
		deployAll(s, one)
		sites[i] = s
	}
	first := sites[0]
	first.AwaitHosts(len(sites))
	// begin sends orders, and returns their ids when they sleep.
	begin := func(prefix string, n int) (ids []string) {
		for i := range n {
			ids = append(ids, first.SendTo("q", jobs[i%len(jobs)], fmt.Sprint(prefix, i)))
		}
		for _, id := range ids {
			hosttest.Eventually(t, 5*sitetest.Patience, "the sleep of "+id, func() bool { return len(first.Runs("--id", id)) > 0 })
		}
		return ids
	}
	old, third := begin("old", count), count/3
	for i, s := range sites {
		deployAll(s, two)
		s.Write("key", "second-secret")
		s.Write("config.toml", strings.ReplaceAll(config, "basic", "premium"))
		s.Must("reload")
		for _, id := range append(begin(fmt.Sprintf("new%d-", i), third), old[i*third:][:third]...) {
			first.Ask(operate.NewPromote, "q", id)
		}
	}
	hosttest.Eventually(t, 5*sitetest.Patience, "the queue to be empty", func() bool { return first.Drained("q") })

	if letters := first.Dead("q"); len(letters) > 0 {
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
func deployAll(s *sitetest.Site, modules map[string][]byte) {
	s.T.Helper()
	for job, wasm := range modules {
		s.Write(job+".wasm", string(wasm))
		s.Must("deploy", job+".wasm")
	}
}
