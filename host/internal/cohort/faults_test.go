package cohort_test

import (
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/cohort"
)

// The replayed member waits behind a backlog, while the queue has no dead letter of its cohort.
func TestHoldWaitsForAReplayThatWasNotCounted(t *testing.T) {
	atEachWrite(t, func(t *testing.T, w *world, dying *host) {
		h, letters := w.host(), w.queue.(drivers.DeadLetters)
		h.start(cohort.Settings{Hold: true}, 2)
		must(0, letters.DropDead(t.Context(), h.bury(1))) // as the queue's limits do
		entry := h.bury(0)
		replay := func(h *host) error {
			return cohort.Letters{DeadLetters: letters, Queue: w.queue, Store: h.Store}.ReplayDead(t.Context(), entry)
		}
		if replay(dying) != nil {
			must(0, replay(h))
		}
		w.sweep(10 * time.Minute)
		if c := must(h.Get(t.Context(), id)); c.State != "sealed" {
			t.Fatalf("the cohort is %s with %+v while its replayed member waits, want sealed", c.State, c.Counts)
		}
		w.arrives(0, 1, cohort.Waiting)
		h.end(0, 1, cohort.Dead, "") // and the queue removes this letter too
		w.sweep(10 * time.Minute)
		w.expect("done", cohort.Counts{Total: 2, Dead: 2}, 1)
	})
}
