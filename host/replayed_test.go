package host_test

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/fleet/resttest"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
)

// searched is a queue that counts the searches for dead letters.
type searched struct {
	drivers.Queue
	drivers.DeadLetters
	drivers.Finder
	browse   bool
	searches *atomic.Int32
}

func (q searched) Info() drivers.Info {
	info := q.Queue.Info()
	info.Caps.BrowseDead = q.browse
	return info
}

func (q searched) GetDead(ctx context.Context, id string) ([]drivers.DeadLetter, error) {
	if id == "7" { // a replay looks for its entry
		q.searches.Add(1)
	}
	return q.DeadLetters.GetDead(ctx, id)
}

// replayedOnOneHost returns a host on which message 7 has died, and whose queue is paused. The letter is replayed:
// by the host, which notes that, or else at the broker, as its own tools would.
func replayedOnOneHost(t *testing.T, browse, byHost bool) (*rig, *running, *atomic.Int32) {
	t.Helper()
	r, searches := newTwoQueues(t), new(atomic.Int32)
	var atBroker []drivers.DeadLetters
	r.wrap = func(q drivers.Queue) drivers.Queue {
		atBroker = append(atBroker, q.(drivers.DeadLetters))
		return searched{q, q.(drivers.DeadLetters), q.(drivers.Finder), browse, searches}
	}
	h := r.start()
	h.runIn("q", "7", hosttest.Op('r', "", 12, ""))
	if err := h.Pause(t.Context(), worker.Pause{Queue: "q", Here: true}); err != nil {
		t.Fatal(err)
	}
	d, err := h.Dead(t.Context(), "q")
	if err != nil {
		t.Fatal(err)
	}
	letters, err := d.ListDead(t.Context(), "", 1)
	if err != nil || len(letters) != 1 {
		t.Fatal(letters, err)
	}
	for _, own := range atBroker {
		if _, err := own.GetDead(t.Context(), letters[0].Entry); err == nil && !byHost {
			d = own
		}
	}
	if err := d.ReplayDead(t.Context(), letters[0].Entry); err != nil {
		t.Fatal(err)
	}
	searches.Store(0)
	return r, h, searches
}

// A wait passes over a death that was replayed, and gets the new end from another host. It searches once for each death.
func TestEndOfAReplayOnAnotherHost(t *testing.T) {
	t.Parallel()
	r, first, searches := replayedOnOneHost(t, true, false)
	ctx, cancel := context.WithTimeout(t.Context(), 2*patience)
	defer cancel()
	var waiting sync.WaitGroup
	waiting.Go(func() {
		if row, err := first.End(ctx, "q", "7"); err != nil || row.Attempt != 2 {
			t.Errorf("%+v, %v", row, err)
		}
	})
	defer waiting.Wait()
	hosttest.Eventually(t, patience, "a search", func() bool { return searches.Load() > 0 })
	r.config = strings.Replace(r.config, `data    = "data"`, `data = "second"`, 1)
	r.start()
	waiting.Wait()
	if n := searches.Load(); n > 2 {
		t.Errorf("%d searches for two deaths", n)
	}
}

func TestDeathStandsIfLettersCannotBeBrowsed(t *testing.T) {
	t.Parallel()
	_, h, searches := replayedOnOneHost(t, false, false)
	resttest.Of(t).Restless("the replayed message stays in its queue")
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if row, err := h.End(ctx, "q", "7"); err != nil || row.Attempt != 1 || searches.Load() != 0 {
		t.Errorf("%+v, %v, after %d searches", row, err, searches.Load())
	}
}

func TestAReplayByAHostNeedsNoSearch(t *testing.T) {
	t.Parallel()
	r, first, searches := replayedOnOneHost(t, false, true)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	var waiting sync.WaitGroup
	defer waiting.Wait()
	waiting.Go(func() {
		if row, err := first.End(ctx, "q", "7"); err != nil || row.Attempt != 2 || searches.Load() != 0 {
			t.Errorf("End() = %+v, %v, after %d searches, want the second attempt without a search", row, err, searches.Load())
		}
	})
	r.config = strings.Replace(r.config, `data    = "data"`, `data = "second"`, 1)
	r.start()
}
