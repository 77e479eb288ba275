package host_test

import (
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// A queue that can only drop a waiting message, and is not a Finder, still cancels it at once.
func TestCancelWithCanceller(t *testing.T) {
	r := newRig(t, quick)
	r.wrap = func(q drivers.Queue) drivers.Queue {
		return struct {
			drivers.Queue
			drivers.Canceller
		}{q, q.(drivers.Canceller)}
	}
	r.install("puppet")
	h := r.start()
	id := h.send("puppet", "11 3600000")
	hosttest.Eventually(t, patience, "the delay", func() bool { return len(h.history(id)) == 1 })
	if state, err := h.Cancel(t.Context(), "q", id); err != nil || state != host.CancelledNow {
		t.Errorf("%s, %v", state, err)
	}
}
