package shipping_test

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/features/deploys/catalog"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
)

// The plan's proxy stands in for the servers of all customers, so each handler has a server name of its own on loopback.
const customersConfig = `
loaded = %d
[brokers.b]
%s
[store]
handlers = true
key = "file:store.key"
[queues.q]
broker = "b"
[images]
max = "128MiB"         # too little for the soak's handlers
across_restarts = true # so the files stay for the search
[plans.basic]
start_timeout = "5m"
http = { allow = ["http://*.customers.test"], proxy = { url = %q, resolves = true } }
[log]
level = "debug"
[admin]
listen = %q
[admin.tokens.product]
token = "file:token"
roles = ["deploy", "send"]
plans = ["basic"]
customer = "*"
`

// secretMark is a part of each secret.
const secretMark = "hush-hush-do-not-tell"

// servers is a proxy that answers each request itself.
type servers struct {
	mu       sync.Mutex
	requests map[string]string // "SERVER SECRET" by the id of the message
}

func (s *servers) ServeHTTP(w http.ResponseWriter, connect *http.Request) {
	conn, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return
	}
	defer conn.Close()
	fmt.Fprint(conn, "HTTP/1.1 200 OK\r\n\r\n")
	r, err := http.ReadRequest(bufio.NewReader(conn))
	if err != nil {
		return // the run fails, which the test notices
	}
	body, _ := io.ReadAll(r.Body) // and so it does if a part is missing
	id, secret, _ := strings.Cut(string(body), " ")
	s.mu.Lock()
	s.requests[id] = connect.Host + " " + secret
	s.mu.Unlock()
	fmt.Fprint(conn, "HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n")
}

func (s *servers) request(id string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.requests[id]
}

// customers is two hosts with the handlers of many customers.
type customers struct {
	*installation
	servers servers
	clients []*admin.Client // one for each host, with the token of the product
	secrets []string        // by the number of the customer
}

func jobOf(customer int) string { return fmt.Sprintf("c%04d", customer) }

func startCustomers(t *testing.T, count, loaded int) *customers {
	c := &customers{installation: &installation{t: t, store: natsStore(natstest.Start(t))}, secrets: make([]string, count)}
	c.servers.requests = map[string]string{}
	proxy := httptest.NewServer(&c.servers)
	t.Cleanup(proxy.Close)
	for i := range 2 {
		address := drivertest.FreeAddress(t)
		m := &member{Site: sitetest.New(t, fmt.Sprintf(customersConfig, loaded, c.store.settings(i), proxy.URL, address))}
		m.Write("store.key", "the key of all hosts in this test")
		m.Write("token", "the token of the product")
		m.start()
		client, err := admin.NewClient("http://"+address, "the token of the product")
		if err != nil {
			t.Fatal(err)
		}
		c.members = append(c.members, m)
		c.clients = append(c.clients, client)
	}
	return c
}

// build returns the module of a script in testdata/customer.
func (c *customers) build(script string) []byte {
	m := c.members[0]
	m.Write(script, string(sitetest.Testdata(c.t, "customer/"+script)))
	m.Must("build", script, "-o", "built.wasm", "--no-start")
	module, err := os.ReadFile(filepath.Join(m.Dir, "built.wasm"))
	if err != nil {
		c.t.Fatal(err)
	}
	return module
}

// change makes a change for every step-th customer, through both hosts, and waits until both have followed.
func (c *customers) change(step int, do func(client *admin.Client, customer int) error) {
	c.t.Helper()
	var changes errgroup.Group
	changes.SetLimit(4)
	for i := 0; i < len(c.secrets); i += step {
		c.secrets[i] = fmt.Sprintf("%s-%d-%d", secretMark, step, i)
		changes.Go(func() error { return do(c.clients[i/step%2], i) })
	}
	if err := changes.Wait(); err != nil {
		c.t.Fatal(err)
	}
	for i := 0; i < len(c.secrets); i += step {
		hosttest.Eventually(c.t, 10*sitetest.Patience, "both hosts to serve "+jobOf(i), func() bool {
			all, err := c.clients[0].Shipping().Versions(c.t.Context(), jobOf(i))
			if err != nil {
				c.t.Fatal(err)
			}
			return len(all.Hosts) == 2 && all.Hosts[0].State == shipping.Ready && all.Hosts[1].State == shipping.Ready
		})
	}
}

// runAll sends each customer a message, and expects its request with its own secret at its own server.
func (c *customers) runAll(round string) {
	c.t.Helper()
	var messages []drivers.Message
	for i := range c.secrets {
		messages = append(messages, drivers.Message{ID: round + jobOf(i), Job: jobOf(i)})
	}
	c.members[0].SendAll("q", messages)
	for i, m := range messages {
		hosttest.Eventually(c.t, 10*sitetest.Patience, "the request of "+m.ID, func() bool { return c.servers.request(m.ID) != "" })
		if got, want := c.servers.request(m.ID), m.Job+".customers.test:80 "+c.secrets[i]; got != want {
			c.t.Errorf("message %s has made the request %q, want %q", m.ID, got, want)
		}
	}
}

// expectNoSecret searches a text for any secret, also in Base64 and hexadecimal.
func (c *customers) expectNoSecret(where, text string) {
	c.t.Helper()
	forms := []string{secretMark, hex.EncodeToString([]byte(secretMark))}
	for skipped := range 3 {
		forms = append(forms, base64.StdEncoding.EncodeToString([]byte(secretMark[skipped:]))[:24])
	}
	for _, form := range forms {
		if i := strings.Index(text, form); i >= 0 {
			c.t.Errorf("%s shows a secret: %.300q", where, text[max(0, i-150):])
		}
	}
}

// searchBroker searches the broker's own files, which also have messages, dead letters, kept results and replaced values.
func (c *customers) searchBroker() {
	c.t.Helper()
	hasRecords := false
	// The server's directory is one of the test's temporary directories, which share their parent.
	err := filepath.WalkDir(filepath.Dir(c.t.TempDir()), func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() || !strings.Contains(filepath.ToSlash(path), "/store/jetstream/") {
			return err
		}
		data, err := os.ReadFile(path)
		hasRecords = hasRecords || bytes.Contains(data, []byte(`"API_KEY"`))
		c.expectNoSecret(path, string(data))
		return err
	})
	if err != nil || !hasRecords {
		c.t.Errorf("searching the broker's files: error %v, found the names of secrets: %v; want no error, and the names", err, hasRecords)
	}
}

// Handlers in three languages are deployed through the API to two hosts, which can load only a few at a time. `make soak-plans` runs
// this with 1,000 handlers.
func TestManyCustomers(t *testing.T) {
	t.Parallel()
	count, loaded, every := 30, 4, 15 // one of every so many handlers is in Python, and one in Go
	if sitetest.Soak() {
		count, loaded, every = 1000, 50, 100
	}
	began := time.Now()
	c := startCustomers(t, count, loaded)
	javascript := c.build("customer.js")
	others := map[int][]byte{1: c.build("customer.py"), 2: sitetest.BuildGuest(t, "customer")}
	c.change(1, func(client *admin.Client, i int) error {
		module := others[i%every]
		if module == nil {
			module = withRandomSection(bytes.Clone(javascript), 16) // so that each has its own digest
		}
		sidecar := fmt.Sprintf("secrets_at_start = true\nhttp.allow = ['http://%s.customers.test']\nconfig.url = 'http://%[1]s.customers.test/'",
			jobOf(i))
		_, err := client.Shipping().Deploy(t.Context(), shipping.Upload{Job: jobOf(i), Module: bytes.NewReader(module), Sidecar: []byte(sidecar),
			Plan: "basic", Customer: fmt.Sprint("customer-", i), Secrets: config.Secrets{"API_KEY": c.secrets[i]}})
		return err
	})
	t.Logf("%d handlers serve on both hosts after %s", count, time.Since(began))
	c.runAll("first-")
	c.change(7, func(client *admin.Client, i int) error {
		_, err := client.Shipping().ChangeSecrets(t.Context(), jobOf(i), shipping.SecretChange{Set: config.Secrets{"API_KEY": c.secrets[i]}})
		return err
	})
	c.runAll("second-")
	t.Logf("each has run twice after %s", time.Since(began))

	ids := []string{"javascript", "python", "go", "neighbour"}
	var failing []drivers.Message
	for i, id := range ids[:3] {
		failing = append(failing, drivers.Message{ID: id, Job: jobOf(i), Payload: []byte("fail")})
	}
	first := c.members[0]
	first.SendAll("q", append(failing, drivers.Message{ID: "neighbour", Job: jobOf(0), Payload: []byte("http://c0003.customers.test/")}))
	hosttest.Eventually(t, 10*sitetest.Patience, "the dead letters", func() bool { return len(first.Dead("q")) == len(ids) })
	if got := c.servers.request("neighbour"); got != "" {
		t.Errorf("a handler has reached its neighbour's server: %s", got)
	}
	if n := strings.Count(first.Must("dead", "list", "q", "--json"), "refused [secret.API_KEY]"); n < 3 {
		t.Errorf("the dead letters have %d errors with a masked secret, want 3", n)
	}
	paths := []string{"/metrics", "/v1/overview", "/v1/setup", "/v1/hosts", "/v1/problems", "/v1/handlers", "/v1/runs?limit=1000",
		"/v1/queues/q/dead", "/v1/handlers/" + jobOf(0) + "/versions"}
	for _, id := range ids {
		paths = append(paths, "/v1/messages/"+id)
	}
	for _, path := range paths {
		answer, err := first.Get(path)
		if err != nil {
			t.Fatal(err)
		}
		c.expectNoSecret(path, answer)
	}

	records, stored := c.bucket(catalog.BucketName), ""
	for shard := range 256 {
		stored += string(records.get(fmt.Sprintf("records.%02x", shard)))
	}
	if n := strings.Count(stored, `"API_KEY"`); n != count {
		t.Errorf("the store has %d secrets, want %d", n, count)
	}
	c.expectNoSecret("the store", stored)
	wakes := 0
	for _, m := range c.members {
		m.process.Stop()
		wakes += m.process.Count("idle plugin loaded")
		c.expectNoSecret("a log", m.process.All())
		c.expectNoSecret("a data directory", m.Stored())
		if images, err := os.ReadDir(filepath.Join(m.Dir, "data", "images")); runtime.GOOS == "linux" && len(images) < min(count, 100) {
			t.Errorf("the search has covered %d images of %d handlers (%v)", len(images), count, err)
		}
	}
	c.store.process.Kill() // so that no file vanishes during the search
	c.searchBroker()
	if wakes < count {
		t.Errorf("the hosts have loaded %d idle handlers, want at least %d, or else too few were dropped", wakes, count)
	}
}
