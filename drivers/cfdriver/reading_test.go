package cfdriver_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/cfdriver/cftest"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
)

// Listing and replaying need a fixed number of readings, and one counted call for each letter.
func TestDeadCommandsTakeFewRequests(t *testing.T) {
	t.Parallel()
	const letters = 200
	b := newBench(t, setting{lease: time.Hour})
	queuetest.Bury(t, b.q, letters)
	b.s.Fault(nil)
	entries := queuetest.Entries(t, b.q)
	queuetest.Replay(t, b.q, entries)
	// About ten pulls are needed. A busy machine adds a reading whenever it stalls for a second.
	pulls, metrics := b.s.Calls(cftest.ActionPull), b.s.Calls(cftest.ActionMetrics)
	if len(entries) != letters || pulls > letters/2 || metrics > letters/4 {
		t.Errorf("%d pulls and %d calls for metrics, for %d letters", pulls, metrics, len(entries))
	}
	if left, sent := len(b.s.Messages(deadName)), len(b.s.Messages(b.name)); left != 0 || sent != letters {
		t.Errorf("%d letters are left, %d messages were sent", left, sent)
	}
}

// Each pull uses up one of a letter's max_retries. So none is pulled while Cloudflare would refuse its copy.
func TestNoDeadLetterIsPulledWhileCallsAreRefused(t *testing.T) {
	t.Parallel()
	b := newBench(t, setting{lease: time.Hour})
	queuetest.Bury(t, b.q, 1)
	b.s.Fault(func(action string, _ int) *cftest.Fault {
		if action == cftest.ActionMetrics || action == cftest.ActionBatch {
			return &cftest.Fault{Status: http.StatusTooManyRequests, RetryAfter: "300"}
		}
		return nil
	})
	if _, err := b.q.(drivers.DeadLetters).ListDead(t.Context(), "", 1); err == nil {
		t.Error("the list did not report the refusal")
	}
	if n := b.s.Calls(cftest.ActionAck); n != 0 {
		t.Errorf("%d requests put letters back", n)
	}
}
