package main

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/hosttest"
)

const chargeConfig = `
drain = "300ms"
%[1]s
[queues.q]
broker = "b"
concurrency = 4
lease = "2s"
retry = { max_attempts = 10, base = "20ms", max_stalls = 100000 }
[handlers.charge]
kv = {}
config = { url = "%[2]s/charges" }
http = { allow = ["%[2]s"], allow_private = ["127.0.0.1"] }
[admin]
listen = "none"
`

// charge builds testdata/charge.
func (s *site) charge() {
	s.t.Helper()
	hosttest.Install(s.t, filepath.Join(s.dir, "plugins"), "charge", buildGuest(s.t, "charge"))
}

// buildGuest builds a Go handler in testdata.
func buildGuest(t testing.TB, name string, flags ...string) []byte {
	t.Helper()
	out := filepath.Join(t.TempDir(), name+".wasm")
	c := exec.Command("go", slices.Concat([]string{"build", "-buildvcs=false", "-buildmode=c-shared", "-o", out}, flags, []string{"./testdata/" + name})...)
	c.Env = append(os.Environ(), "GOOS=wasip1", "GOARCH=wasm", "CGO_ENABLED=0")
	if text, err := c.CombinedOutput(); err != nil {
		t.Fatalf("build %s: %v\n%s", name, err, text)
	}
	wasm, err := os.ReadFile(out)
	if err != nil {
		t.Fatal(err)
	}
	return wasm
}

// payments is a payment service with idempotency keys. It charges once for each key, and gives every repeated
// request the same answer.
type payments struct {
	*httptest.Server
	mu    sync.Mutex
	calls int
	keys  map[string]string // the charged order, by key
	wrong []string
}

func newPayments(t *testing.T) *payments {
	p := &payments{keys: map[string]string{}}
	p.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		order, err := io.ReadAll(r.Body)
		if err != nil {
			return // the host was killed during the request
		}
		p.charge(string(order), r.Header.Get("Idempotency-Key"))
		time.Sleep(3 * time.Millisecond) // charged, but the host does not know it yet
		w.WriteHeader(http.StatusCreated)
	}))
	t.Cleanup(p.Close)
	return p
}

func (p *payments) charge(order, key string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.calls++
	if first, repeat := p.keys[key]; key == "" || repeat && first != order {
		p.wrong = append(p.wrong, fmt.Sprintf("key %q for %s and %s", key, first, order))
	}
	p.keys[key] = order
}

func (p *payments) called() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.calls
}

// charges counts the charges for each order.
func (p *payments) charges() map[string]int {
	p.mu.Lock()
	defer p.mu.Unlock()
	n := map[string]int{}
	for _, order := range p.keys {
		n[order]++
	}
	return n
}

// Each order is charged once, although there are two messages for it and the host is killed at the worst
// moments: after the claim, between the charge and its answer, after the answer, and after the record.
func TestChargeOnceUnderKill(t *testing.T) {
	t.Parallel()
	kills := 8
	if soak() {
		kills = 200
	}
	const perKill = 8
	eachBroker(t, func(t *testing.T, broker string) {
		service := newPayments(t)
		s := newSite(t, fmt.Sprintf(chargeConfig, broker, service.URL))
		s.charge()
		p := s.start()
		for k := range kills {
			var ms []drivers.Message
			for i := range perKill {
				m := drivers.Message{Job: "charge", Payload: fmt.Appendf(nil, "order-%d-%d", k, i)}
				ms = append(ms, m, m)
			}
			before := service.called()
			s.sendAll("q", ms)
			nth := 1 + k/4%4
			switch k % 4 {
			case 0:
				p.waitForCount(`"msg":"claimed `, nth)
			case 1:
				hosttest.Eventually(t, patience, "the service to be asked", func() bool { return service.called() >= before+nth })
			case 2:
				p.waitForCount(`"msg":"charged `, nth)
			case 3:
				p.waitForCount(`"msg":"recorded `, nth)
			}
			p.kill()
			p = s.start()
		}
		hosttest.Eventually(t, 5*patience, "the queue to be empty", func() bool { return s.drained("q") })
		p.stop()
		charges := service.charges()
		if len(charges) != kills*perKill {
			t.Errorf("%d orders were charged, want %d", len(charges), kills*perKill)
		}
		for order, n := range charges {
			if n != 1 {
				t.Errorf("%s was charged %d times", order, n)
			}
		}
		if len(service.wrong) > 0 {
			t.Errorf("wrong calls: %q", service.wrong)
		}
		if d := s.dead("q"); len(d) != 0 {
			t.Errorf("%d dead letters, the first: %s", len(d), d[0].Reason)
		}
		if service.called() == len(charges) {
			t.Errorf("no charge was repeated in %d kills, so none came at a critical moment", kills)
		}
		t.Logf("%d kills, %d calls for %d orders", kills, service.called(), len(charges))
	})
}

// waitForCount waits until n log lines contain the text.
func (p *process) waitForCount(text string, n int) {
	p.t.Helper()
	hosttest.Eventually(p.t, patience, fmt.Sprintf("%d lines with %s", n, text), func() bool { return p.count(text) >= n })
}
