package brokers_test

import (
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

const soakWaitingConfig = `
%[1]s
[queues.q]
broker = "b"
concurrency = 1000
lease = "15s"
[handlers.post]
config = { url = %[2]q }
http = { allow = [%[2]q], allow_private = ["127.0.0.1"] }
[admin]
listen = "none"
`

// slowService answers after a while, and counts how often it got each text.
type slowService struct {
	mu            sync.Mutex
	got           map[string]int
	open, maximum int
}

func (s *slowService) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	text, err := io.ReadAll(r.Body)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	s.mu.Lock()
	s.got[string(text)]++
	s.open++
	s.maximum = max(s.maximum, s.open)
	s.mu.Unlock()
	time.Sleep(3 * time.Second) // the answer of a slow service
	s.mu.Lock()
	s.open--
	s.mu.Unlock()
}

// TestSoakWaiting keeps a thousand handlers waiting for a slow service. Each message runs once, the host keeps all
// leases, and its memory does not grow. make soak runs it.
func TestSoakWaiting(t *testing.T) {
	span, err := time.ParseDuration(os.Getenv(soakVariable))
	if err != nil {
		t.Skip(soakVariable + " is not set: make soak runs this")
	}
	for _, broker := range []string{"embedded", "nats"} {
		t.Run(broker, func(t *testing.T) {
			t.Parallel()
			service := &slowService{got: map[string]int{}}
			server := httptest.NewServer(service)
			defer server.Close()
			s := &soakSite{name: broker + ", waiting", Site: sitetest.New(t, fmt.Sprintf(soakWaitingConfig,
				sitetest.EveryBroker[broker].Start(t), server.URL))}
			hosttest.Install(t, filepath.Join(s.Dir, "plugins"), "post", sitetest.TreeFile(t, sitetest.PostHandler))
			s.p = s.Start()
			want := map[string]int{}
			for end := time.Now().Add(span); time.Now().Before(end); time.Sleep(300 * time.Millisecond) {
				if s.look() > 2000 {
					continue
				}
				ms := make([]drivers.Message, 500)
				for i := range ms {
					ms[i] = drivers.Message{Job: "post", Payload: []byte(uuid.NewString())}
					want[string(ms[i].Payload)] = 1
				}
				s.SendAll("q", ms)
				s.sent += len(ms)
			}
			hosttest.Eventually(t, 2*time.Minute, "everything to be done", func() bool { return s.look() == 0 })
			s.measure()
			s.p.Stop()
			early, late := s.growth()
			t.Logf("%s: %d messages, %d at once, %d MiB early and %d MiB late, %.0f renewals, %.0f leases lost",
				s.name, s.sent, service.maximum, early>>10, late>>10, s.renewed, s.leaseLost)
			if !maps.Equal(service.got, want) {
				t.Errorf("the service got %d texts, up to %d times, want %d texts, each once",
					len(service.got), slices.Max(slices.Collect(maps.Values(service.got))), len(want))
			}
			if service.maximum != 1000 || s.leaseLost > 0 || s.trouble > 0 {
				t.Errorf("%d handlers at once, want 1000; %.0f leases lost, %.0f other troubles", service.maximum, s.leaseLost, s.trouble)
			}
			if maximum := early + early/8 + 32<<10; late > maximum {
				t.Errorf("the host grew from %d to %d MiB", early>>10, late>>10)
			}
		})
	}
}
