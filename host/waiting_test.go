package host_test

import (
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
)

// A message that must wait goes back and forth between broker and host. Its wait does not begin again each time.
func TestWaitBeginsWithTheMessage(t *testing.T) {
	t.Parallel()
	r := newRig(t, quick+"[handlers.slow]\nconcurrency = 1\ntimeout = '15m'\n")
	r.restless("a delayed message stays")
	r.install("slow")
	h := r.start()
	waits := func(id string, why worker.Why) (w worker.Waiting) {
		hosttest.Eventually(t, patience, "a wait for "+string(why), func() bool {
			all, err := h.AllWaiting(t.Context(), ledger.Filter{ID: id})
			if err != nil || len(all.Items) == 0 {
				return false
			}
			w = all.Items[0]
			return w.Why == why && (w.Here || why != worker.WhyTurn)
		})
		return w
	}

	// This one has run, so its wait begins with the end of that run, also while the host holds it.
	again := h.send("slow", "11 3600000")
	hosttest.Eventually(t, patience, "the run in the ledger", func() bool { // the broker knows the delay earlier
		rows, err := h.Runs(t.Context(), ledger.Filter{ID: again})
		return err == nil && len(rows) > 0
	})
	ran := waits(again, worker.WhyDelayed)
	busy := h.send("slow", "sleep 600000")
	waits(busy, worker.WhyRunning)
	if err := h.Promote(t.Context(), "q", again); err != nil {
		t.Fatal(err)
	}
	if w := waits(again, worker.WhyTurn); !w.Since.Equal(ran.Since) {
		t.Errorf("it waits since %s, but its run ended at %s", w.Since, ran.Since)
	}

	// This one has not. It was sent before the host received it.
	if err := h.Pause(t.Context(), worker.Pause{Queue: "q"}); err != nil {
		t.Fatal(err)
	}
	fresh := h.send("slow", "0")
	sent := time.Now()
	if err := h.Resume(t.Context(), worker.Pause{Queue: "q"}); err != nil {
		t.Fatal(err)
	}
	if w := waits(fresh, worker.WhyTurn); w.Since.After(sent) {
		t.Errorf("it waits since %s, but was sent before %s", w.Since, sent)
	}
	if _, err := h.Cancel(t.Context(), "q", busy); err != nil {
		t.Fatal(err)
	}
}
