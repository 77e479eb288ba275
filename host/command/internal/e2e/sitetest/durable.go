package sitetest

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

	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

const DurableConfig = `
drain = "300ms"
%[1]s
[store]
key = "file:store.key"
[queues.q]
broker = "b"
concurrency = 4
lease = "10s"
retry = { max_attempts = 3, base = "20ms", max_stalls = 100000 }
[handlers.order]
durable = true
start_timeout = "2m"
kv = {}
config = { shop = "%[2]s", steps = "%[3]s" }
http = { allow = ["%[2]s"], allow_private = ["127.0.0.1"] }
[admin]
listen = "none"
`

// NewDurableSite returns a site with the handler order. changes are pairs of old and new text for its configuration.
func NewDurableSite(t *testing.T, broker string, shop *Shop, changes ...string) *Site {
	s := New(t, "")
	s.Write("store.key", "sixteen or more random characters")
	s.Write("config.toml", fmt.Sprintf(strings.NewReplacer(changes...).Replace(DurableConfig), broker, shop.URL, strings.Join(shop.steps, " ")))
	hosttest.Install(t, filepath.Join(s.Dir, "plugins"), "order", OrderGuest(t))
	return s
}

var buildOrder = struct {
	sync.Mutex
	wasm []byte
}{}

func OrderGuest(t *testing.T) []byte {
	buildOrder.Lock()
	defer buildOrder.Unlock()
	if buildOrder.wasm == nil {
		buildOrder.wasm = BuildGuest(t, "order")
	}
	return buildOrder.wasm
}

// Shop remembers the requests for each order.
type Shop struct {
	*httptest.Server
	steps []string
	// answer decides about a request. If it is nil, the answer is 200.
	answer func(w http.ResponseWriter, r *http.Request)

	Mu    sync.Mutex
	Calls map[string][]string // paths by order
	first map[string]string   // key and body of the first request, by order and path
	wrong []string
}

func NewShop(t *testing.T, steps string, answer func(http.ResponseWriter, *http.Request)) *Shop {
	s := &Shop{steps: strings.Fields(steps), answer: answer, Calls: map[string][]string{}, first: map[string]string{}}
	s.Server = httptest.NewServer(s)
	t.Cleanup(s.Close)
	return s
}

func (s *Shop) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return // the host was killed during the request
	}
	s.note(strings.TrimPrefix(r.URL.Path, "/"), r.Header.Get("Idempotency-Key"), string(body))
	if s.answer != nil {
		s.answer(w, r)
	}
}

// note checks a request. It may only repeat the latest one for the order, with the same key and body.
func (s *Shop) note(step, key, body string) {
	order, _, _ := strings.Cut(body, " ")
	s.Mu.Lock()
	defer s.Mu.Unlock()
	calls := s.Calls[order]
	if slices.Contains(calls, step) && calls[len(calls)-1] != step {
		s.wrong = append(s.wrong, fmt.Sprintf("%s: %s was asked for again after %v", order, step, calls))
	}
	request := key + " " + body
	if first, again := s.first[order+step]; again && first != request || key == "" {
		s.wrong = append(s.wrong, fmt.Sprintf("%s: %s was %q and is %q", order, step, first, request))
	} else {
		s.first[order+step] = request
	}
	s.Calls[order] = append(calls, step)
}

func (s *Shop) Called(order string) string {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	return strings.Join(s.Calls[order], " ")
}

func (s *Shop) Check(t *testing.T) {
	t.Helper()
	s.Mu.Lock()
	defer s.Mu.Unlock()
	for _, text := range s.wrong {
		t.Error(text)
	}
}

// AwaitCalls waits until the queue is empty, and checks the requests for an order.
func (s *Shop) AwaitCalls(t *testing.T, host *Site, order, want string) {
	t.Helper()
	hosttest.Eventually(t, 5*Patience, "the queue to be empty", func() bool { return host.Drained("q") })
	if got := s.Called(order); got != want {
		t.Errorf("calls for %s: %s, want %s", order, got, want)
	}
}
