package metrics_test

import (
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/store/metrics"
)

func TestWaitsOfEachQueue(t *testing.T) {
	m := metrics.New("")
	metrics.WatchWaits(m, "a", func() metrics.Waits { return metrics.Waits{PutBack: map[string]int{"turn": 7}} })
	metrics.WatchWaits(m, "b", func() metrics.Waits { return metrics.Waits{HeldBack: true} })
	page := httptest.NewRecorder()
	m.Handler().ServeHTTP(page, httptest.NewRequest("GET", "/metrics", nil))
	for _, line := range []string{`put_back{queue="a",reason="turn"} 7`, `held_back{queue="a"} 0`, `held_back{queue="b"} 1`} {
		if !strings.Contains(page.Body.String(), "\nguesthand_queue_"+line+"\n") {
			t.Errorf("the metrics lack %s", line)
		}
	}
}
