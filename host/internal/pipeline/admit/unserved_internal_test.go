package admit

import (
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/store/limit"
)

// idleQueue returns a queue with one slot, whose handler is loaded so long after the first demand.
func idleQueue(t *testing.T, load time.Duration) (q *queue, demands *atomic.Int64) {
	q = newQueue(NewHost(), config.Queue{Concurrency: 1})
	var loaded atomic.Bool
	var demand *plugindir.Demand
	demands = new(atomic.Int64)
	q.o.Loaded = func(*Message, time.Time) bool { return loaded.Load() }
	q.o.Demand = func(string) (*plugindir.Demand, error) {
		if demands.Add(1) == 1 {
			ended := make(chan struct{})
			demand = &plugindir.Demand{Since: time.Now(), Ended: ended}
			timer := time.AfterFunc(load, func() {
				loaded.Store(true)
				close(ended)
			})
			t.Cleanup(func() { timer.Stop() })
		}
		return demand, nil
	}
	return q, demands
}

func TestMessagesWaitForTheirModule(t *testing.T) {
	for _, tt := range []struct {
		name      string
		load      time.Duration
		ran, back int
	}{
		{"in the slot", quickLoad / 2, 3, 0},
		{"held", standbyWait / 2, 3, 0},
		{"put back", 2 * standbyWait, 0, 3},
	} {
		inBubble(t, func(t *testing.T) {
			q, _ := idleQueue(t, tt.load)
			q.work(t)
			q.receive(nil, "a", "b", "c")
			pass(quickLoad + time.Millisecond)
			if q.Backlog() > 0 {
				t.Errorf("%s: a slow load still takes the slot", tt.name)
			}
			pass(standbyWait + time.Second)
			q.look(func() {
				if len(q.ran) != tt.ran || len(q.back) != tt.back || (tt.load < quickLoad && !slices.IsSorted(q.ran)) {
					t.Errorf("%s: %v ran, and %d were put back; want %d and %d", tt.name, q.ran, len(q.back), tt.ran, tt.back)
				}
			})
		})
	}
}

func TestPausedMessageLoadsNothing(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		q, demands := idleQueue(t, 0)
		q.o.Paused = func(string, time.Time) time.Duration { return time.Hour }
		q.work(t)
		q.receive(nil, "a")
		if n := demands.Load(); n != 0 {
			t.Errorf("a paused job has asked for its module %d times", n)
		}
	})
}

func TestMessageOfAFailedLoadIsPutBack(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		q, _ := idleQueue(t, 0)
		q.o.Demand = func(string) (*plugindir.Demand, error) { return nil, errors.New("it fails") }
		q.work(t)
		q.receive(nil, "a")
		q.look(func() {
			if s, ok := q.back["a"]; !ok || s.Carry.Attempt() != 1 || len(q.ran) > 0 {
				t.Errorf("put back: %+v, ran: %v; want the message back, without a count", q.back, q.ran)
			}
		})
	})
}

// withLimits gives the queue's handler shared limits.
func withLimits(q *queue, limits ...limit.Limit) *limit.Limiter {
	limiter := limit.New(limit.Options{Bucket: limit.Alone(), Lease: time.Minute, Logger: q.o.Log})
	q.o.Limiter = func() *limit.Limiter { return limiter }
	q.o.Warn = func(string, string, ...any) {}
	q.handler.Limits = limits
	return limiter
}

// The next start of the rate would find the module dropped again, so the message would never run.
func TestSlowLoadSpendsNoStartOfARate(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		q, _ := idleQueue(t, standbyWait/2)
		withLimits(q, limit.Limit{Starts: 1, Per: time.Hour})
		q.work(t)
		q.receive(nil, "a")
		pass(standbyWait)
		q.look(func() {
			if len(q.ran) != 1 {
				t.Errorf("after the load, %v ran, and the message waits for %q; want it to run", q.ran, q.owners["a"].Status().Why)
			}
		})
	})
}

// When the budget is back, the module is dropped again. So each period would pay for a start, and for no run.
func TestStartThatSpendsTheBudgetServesItsMessage(t *testing.T) {
	for _, load := range []time.Duration{quickLoad / 2, 2 * standbyWait} {
		inBubble(t, func(t *testing.T) {
			q, _ := idleQueue(t, load)
			limiter := withLimits(q, limit.Limit{CPU: time.Second, Per: 24 * time.Hour})
			q.work(t)
			q.receive(nil, "first")
			pass(time.Millisecond)
			q.receive(nil, "second")
			limiter.Charge("job", q.handler.Limits, nil, 2*time.Second)
			pass(load + time.Second)
			q.look(func() {
				if !slices.Equal(q.ran, []string{"first"}) {
					t.Errorf("after a load of %v, %v ran; want only the message that has caused it", load, q.ran)
				}
			})
		})
	}
}
