package cfdriver_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/cfdriver"
	"github.com/guesthand/guesthand/drivers/cfdriver/cftest"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
)

// However often a dashboard asks, few calls reach Cloudflare.
func TestFiguresAreReused(t *testing.T) {
	t.Parallel()
	b := newBench(t, setting{Options: cfdriver.Options{FirstPoll: time.Hour}})
	b.sendIDs("m")
	for range 150 {
		if c, err := b.q.Counts(t.Context()); err != nil || c.Depth != 1 {
			t.Fatalf("counts %+v, %v", c, err)
		}
		if err := b.d.Ping(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if n := b.s.Calls(cftest.ActionMetrics); n > 25 {
		t.Errorf("%d calls for metrics", n)
	}
}

// A send waits for a short pause that Cloudflare asks for. During a long one no counted call is sent, but pulls are.
func TestRetryAfterOfCountedCalls(t *testing.T) {
	t.Parallel()
	b := newBench(t, setting{Options: cfdriver.Options{CallTimeout: patience}})
	b.s.Fault(func(action string, n int) *cftest.Fault {
		if after := map[int]string{1: "1", 3: "300"}[n]; action == cftest.ActionBatch && after != "" {
			return &cftest.Fault{Status: http.StatusTooManyRequests, RetryAfter: after}
		}
		return nil
	})
	b.sendIDs("m")
	for range 2 {
		err := queuetest.SendResults(t, b.q, drivers.Message{Job: "job"})[0]
		if err == nil || !strings.Contains(err.Error(), "429") || strings.Contains(err.Error(), cftest.Account) {
			t.Errorf("send: %v", err)
		}
	}
	b.mustSettle(ack(b.take(1)[0]))
	if n := b.s.Calls(cftest.ActionBatch); n != 3 {
		t.Errorf("%d sends reached Cloudflare, want 3", n)
	}
}
