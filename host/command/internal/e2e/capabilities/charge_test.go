package capabilities_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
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
func charge(s *sitetest.Site) {
	s.T.Helper()
	hosttest.Install(s.T, filepath.Join(s.Dir, "plugins"), "charge", sitetest.BuildGuest(s.T, "charge"))
}

// payments is a payment service with idempotency keys. It charges once for each key, and gives every repeated
// request the same answer.
type payments struct {
	*httptest.Server
	mu    sync.Mutex
	calls int
	keys  map[string]string // the charged order, by key
	wrong []string
	// withhold is the number of the call that is charged, and never answered.
	withhold int
}

func newPayments(t *testing.T) *payments {
	p := &payments{keys: map[string]string{}}
	p.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		order, err := io.ReadAll(r.Body)
		if err != nil {
			return // the host was killed during the request
		}
		if withheld := p.charge(string(order), r.Header.Get("Idempotency-Key")); withheld {
			<-r.Context().Done()
			return
		}
		time.Sleep(3 * time.Millisecond) // charged, but the host does not know it yet
		w.WriteHeader(http.StatusCreated)
	}))
	t.Cleanup(p.Close)
	return p
}

func (p *payments) charge(order, key string) (withheld bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.calls++
	if first, repeat := p.keys[key]; key == "" || repeat && first != order {
		p.wrong = append(p.wrong, fmt.Sprintf("key %q for %s and %s", key, first, order))
	}
	p.keys[key] = order
	return p.calls == p.withhold
}

// withholdAnswer chooses the nth call from now, and returns its number.
func (p *payments) withholdAnswer(nth int) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.withhold = p.calls + nth
	return p.withhold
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
	if sitetest.Soak() {
		kills = 200
	}
	const perKill = 8
	sitetest.EachBroker(t, func(t *testing.T, broker string) {
		service := newPayments(t)
		s := sitetest.New(t, fmt.Sprintf(chargeConfig, broker, service.URL))
		charge(s)
		p := s.Start()
		s.AwaitLoaded("charge")
		for k := range kills {
			var ms []drivers.Message
			for i := range perKill {
				m := drivers.Message{Job: "charge", Payload: fmt.Appendf(nil, "order-%d-%d", k, i)}
				ms = append(ms, m, m)
			}
			nth, withheld := 1+k/4%4, 0
			if k%4 == 1 { // the other kills follow a line of the log, and may come too late
				withheld = service.withholdAnswer(nth)
			}
			s.SendAll("q", ms)
			switch k % 4 {
			case 0:
				p.WaitForCount(`"msg":"claimed `, nth)
			case 1:
				hosttest.Eventually(t, sitetest.Patience, "the service to be asked", func() bool { return service.called() >= withheld })
			case 2:
				p.WaitForCount(`"msg":"charged `, nth)
			case 3:
				p.WaitForCount(`"msg":"recorded `, nth)
			}
			p.Kill()
			p = s.Start()
		}
		hosttest.Eventually(t, 5*sitetest.Patience, "the queue to be empty", func() bool { return s.Drained("q") })
		p.Stop()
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
		if d := s.Dead("q"); len(d) != 0 {
			t.Errorf("%d dead letters, the first: %s", len(d), d[0].Reason)
		}
		if service.called() == len(charges) {
			t.Errorf("no charge was repeated in %d kills, so none came at a critical moment", kills)
		}
		t.Logf("%d kills, %d calls for %d orders", kills, service.called(), len(charges))
	})
}
