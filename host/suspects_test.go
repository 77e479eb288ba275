package host_test

import (
	"context"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// suspicious is a queue that returns every message as a suspect. Its broker also counts deliveries that did not run.
// It records which messages the host holds when a run starts.
type suspicious struct {
	mu     sync.Mutex
	held   map[string]bool
	beside int // how many other suspects were held when one started, at most
	starts int
	asking bool // Receive is waiting for messages
	asked  int  // starts during a Receive
}

func (s *suspicious) stub() stub {
	return stub{
		receive: func(ctx context.Context, q drivers.Queue, max int) ([]*drivers.Delivery, error) {
			s.mu.Lock()
			s.asking = true
			s.mu.Unlock()
			ds, err := q.Receive(ctx, max)
			s.mu.Lock()
			defer s.mu.Unlock()
			s.asking = false
			for _, d := range ds {
				d.Held, d.Redelivered, d.Carry.Stalls = true, true, 2
				s.held[d.ID] = true
			}
			return ds, err
		},
		settle: func(ctx context.Context, q drivers.Queue, ss []drivers.Settlement) []error {
			time.Sleep(20 * time.Millisecond) // a broker's round trip
			errs := q.Settle(ctx, ss)
			s.mu.Lock()
			defer s.mu.Unlock()
			for _, one := range ss {
				delete(s.held, one.Delivery.ID)
			}
			return errs
		},
		start: func(*drivers.Delivery) {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.starts++
			s.beside = max(s.beside, len(s.held)-1)
			if s.asking {
				s.asked++
			}
		},
	}
}

// If a suspect kills this process, the broker also counts a stall for each message that is held with it, and for
// each message that it gives to a request of the dead process.
func TestOtherSuspectsArePutBackFirst(t *testing.T) {
	t.Parallel()
	r := newRig(t, quick)
	s := &suspicious{held: map[string]bool{}}
	r.with(s.stub())
	r.install("puppet")
	q, err := r.driver.OpenQueue(t.Context(), drivers.QueueOptions{Name: "q"})
	if err != nil {
		t.Fatal(err)
	}
	ids := []string{"a", "b", "c", "d"}
	for _, id := range ids { // before the host starts, so that they come in one batch
		if err := q.Send(t.Context(), []drivers.Message{{ID: id, Job: "puppet", Payload: []byte("0")}})[0].Err; err != nil {
			t.Fatal(err)
		}
	}
	h := r.start()
	for _, id := range ids {
		if rows := h.endAfterOthers(id); outcomes(rows) != "success/acked" {
			t.Errorf("%s: %s", id, outcomes(rows))
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.beside > 0 || s.starts != len(ids) {
		t.Errorf("%d suspects were held beside one that started; %d starts", s.beside, s.starts)
	}
	if s.asked > 0 {
		t.Errorf("%d suspects started while the queue asked for more messages", s.asked)
	}
}

// A suspect waits for less than a second while another one runs, even if all of its stalls happened in runs (Held is
// false). If that run kills the worker, the broker counts a stall for both.
func TestSuspectsDoNotWaitBesideARun(t *testing.T) {
	r := newRig(t, quick)
	var mu sync.Mutex
	came, shortest := map[string]time.Time{}, time.Hour
	s := stub{
		receive: func(ctx context.Context, q drivers.Queue, max int) ([]*drivers.Delivery, error) {
			ds, err := q.Receive(ctx, max)
			mu.Lock()
			defer mu.Unlock()
			for _, d := range ds {
				d.Carry.Stalls, d.Held = 2, false
				came[d.ID] = time.Now()
			}
			return ds, err
		},
		settle: func(ctx context.Context, q drivers.Queue, ss []drivers.Settlement) []error {
			mu.Lock()
			defer mu.Unlock()
			for _, one := range ss {
				if one.Verdict == drivers.Requeue {
					shortest = min(shortest, time.Since(came[one.Delivery.ID]))
				}
			}
			return q.Settle(ctx, ss)
		},
	}
	r.wrap = func(q drivers.Queue) drivers.Queue {
		s.Queue = q
		return struct{ drivers.Queue }{&s} // hides the method that records starts
	}
	r.install("puppet")
	h := r.start()
	slow := h.send("puppet", "sleep 4000")
	hosttest.Eventually(t, patience, "it to run", func() bool { return runs(h) == 1 })
	others := []string{h.send("puppet", "0"), h.send("puppet", "0")}
	h.endAfterOthers(slow)
	for _, id := range others {
		h.endAfterOthers(id)
	}
	mu.Lock()
	defer mu.Unlock()
	// Other messages wait in their slots for a second. A busy machine may delay a suspect too, but not each time.
	if shortest > 900*time.Millisecond {
		t.Errorf("suspects were held for at least %s beside another's run", shortest)
	}
}

func TestPauseHoldsForThoseThatWaitForASlot(t *testing.T) {
	t.Parallel()
	r := newRig(t, quick+"[handlers.puppet]\nconcurrency = 1\n")
	var received atomic.Int64
	r.with(stub{receive: func(ctx context.Context, q drivers.Queue, max int) ([]*drivers.Delivery, error) {
		ds, err := q.Receive(ctx, max)
		received.Add(int64(len(ds)))
		return ds, err
	}})
	r.install("puppet")
	h := r.start()
	// One message waits for the handler's slot while the other asks for the pause. Either may come first.
	release := h.occupy()
	a, b := h.send("puppet", "14 3000|0"), h.send("puppet", "14 3000|0")
	hosttest.Eventually(t, patience, "both to wait", func() bool { return received.Load() >= 3 })
	release()
	hosttest.Eventually(t, patience, "both to run", func() bool {
		return len(h.history(a)) > 0 && len(h.history(b)) > 0
	})
	if apart := h.history(a)[0].Started.Sub(h.history(b)[0].Started).Abs(); apart < 2500*time.Millisecond {
		t.Errorf("started %s after a pause of 3s was asked for", apart)
	}
}

// If the only handler of a queue is paused, the host holds no messages, because other hosts may run them.
func TestSingleHandlerPauseGivesBack(t *testing.T) {
	r := newRig(t, quick+"handler = \"puppet\"\n")
	r.restless("the handler stays paused")
	var receiving atomic.Bool
	r.with(stub{receive: func(ctx context.Context, q drivers.Queue, max int) ([]*drivers.Delivery, error) {
		receiving.Store(true)
		defer receiving.Store(false)
		return q.Receive(ctx, max)
	}})
	r.install("puppet")
	h := r.start()
	first := h.send("x", "14 60000|0")
	hosttest.Eventually(t, patience, "the pause", func() bool { return len(h.history(first)) == 1 })
	for range 8 {
		h.send("x", "0")
	}
	hosttest.Eventually(t, patience, "the queue to stop receiving", func() bool { return !receiving.Load() })
	hosttest.Eventually(t, patience, "nothing to be held", func() bool {
		qs, err := h.Queues(t.Context())
		return err == nil && qs[0].Depth == 9 && qs[0].InFlight == 0
	})
}

// During a long pause, messages are put back for a short time only. Another host may run them, or an operator may
// resume the job.
func TestLongPauseKeepsNothingForLong(t *testing.T) {
	r := newRig(t, quick)
	r.restless("the handler stays paused")
	put := make(chan time.Duration, 100)
	r.with(stub{settle: func(ctx context.Context, q drivers.Queue, ss []drivers.Settlement) []error {
		for _, one := range ss {
			if one.Verdict == drivers.Requeue && one.Carry.Delays == 0 {
				put <- one.Delay
			}
		}
		return q.Settle(ctx, ss)
	}})
	r.install("puppet")
	h := r.start()
	first := h.send("puppet", "14 31536000000")
	hosttest.Eventually(t, patience, "the pause", func() bool { return len(h.history(first)) == 1 })
	for range 10 {
		h.send("puppet", "0")
	}
	for range 10 {
		if d := <-put; d < time.Second || d > time.Second+time.Minute {
			t.Errorf("put back for %s", d)
		}
	}
}

// A message that waited for its handler's slot runs on the newest module.
func TestWaitingMessageRunsOnTheNewModule(t *testing.T) {
	r := newRig(t, quick+"handler = \"puppet\"\n[handlers.puppet]\nconcurrency = 1\n")
	r.install("puppet")
	h := r.start()
	release := h.occupy()
	before, err := h.Handlers(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	waits := h.send("x", "1")
	hosttest.Eventually(t, patience, "the second to wait", func() bool { return inFlight(h) == 2 })
	hosttest.Install(t, filepath.Join(r.dir, "plugins"), "puppet", hosttest.Noop(t))
	hosttest.Eventually(t, patience, "the new module", func() bool {
		s, err := h.Handlers(t.Context())
		return err == nil && len(s) == 1 && s[0].Digest != before[0].Digest
	})
	release()
	rows := h.endAfterOthers(waits)
	if outcomes(rows) != "success/acked" {
		t.Errorf("%s", outcomes(rows))
	}
}
