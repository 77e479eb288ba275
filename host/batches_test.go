package host_test

import (
	"errors"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// awaitBatch waits until the newest batch has a state.
func (h *running) awaitBatch(state host.BatchState) (b host.Batch) {
	h.t.Helper()
	hosttest.Eventually(h.t, patience, "a batch that is "+string(state), func() bool {
		all, err := h.Batches(h.t.Context())
		if err != nil {
			h.t.Fatal(err)
		}
		b = all[0]
		return b.State == state
	})
	return b
}

// A batch must not drop a letter that one of its filters leaves out.
func TestEntriesWithAFilter(t *testing.T) {
	r := newRig(t, quick)
	r.install("puppet")
	h := r.start()
	id := h.send("puppet", "12")
	h.end(id)
	for _, s := range []host.Selection{{Cause: "c"}, {Customer: "c"}, {After: "a"}, {Limit: 1}, {Before: time.Unix(1, 0)}} {
		s.Queue, s.Entries = "q", []string{h.dead(id).Entry}
		if _, err := h.StartBatch(t.Context(), host.Drop, s, time.Hour); !errors.Is(err, drivers.ErrInvalid) {
			t.Errorf("%+v: %v", s, err)
		}
	}
}

// A download has all letters of a drop, or it fails. A failed download stops the drop.
func TestDropWaitsForDownload(t *testing.T) {
	r := newRig(t, quick)
	r.install("puppet")
	h := r.start()
	h.end(h.send("puppet", "12"))
	h.end(h.send("puppet", "12"))
	drop := func(wait time.Duration) host.Batch {
		b, err := h.StartBatch(t.Context(), host.Drop, host.Selection{Queue: "q"}, wait)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	lost := errors.New("connection lost")
	err := h.BatchLetters(t.Context(), drop(time.Hour).ID, func(drivers.DeadLetter) error { return lost })
	if b := h.awaitBatch(host.BatchStopped); !errors.Is(err, lost) || b.Done != 0 || b.Error == "" {
		t.Fatalf("after a failed download: %+v, %v", b, err)
	}

	b, saved := drop(200*time.Millisecond), 0
	slowly := func(drivers.DeadLetter) error {
		time.Sleep(time.Until(b.Begins) + 200*time.Millisecond)
		saved++
		return nil
	}
	err = h.BatchLetters(t.Context(), b.ID, slowly)
	if saved != 2 && !errors.Is(err, drivers.ErrInvalid) { // on a busy machine, the drop may come first
		t.Errorf("saved %d of 2 letters: %v", saved, err)
	}
	h.awaitBatch(host.BatchEnded)
	if err := h.BatchLetters(t.Context(), b.ID, slowly); !errors.Is(err, drivers.ErrInvalid) {
		t.Errorf("after the drop: %v", err)
	}
}
