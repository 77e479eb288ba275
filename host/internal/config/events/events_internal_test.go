package events

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

// If the broker refuses an event permanently, only that event is dropped. Confirmed events are not sent again.
func TestEventsAreSentOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		sent, tries := map[string]int{}, 0
		e := newSender(slog.New(slog.DiscardHandler), func(_ context.Context, _ string, ms []drivers.Message) []drivers.Sent {
			mu.Lock()
			defer mu.Unlock()
			tries++
			results := make([]drivers.Sent, len(ms))
			for i, m := range ms {
				switch {
				case m.ID == "large":
					results[i].Err = fmt.Errorf("message: %w", drivers.ErrTooLarge)
				case m.ID == "unlucky" && tries < 5:
					results[i].Err = errors.New("no answer")
				default:
					sent[m.ID]++
				}
			}
			return results
		})
		for _, id := range []string{"1", "large", "2", "unlucky", "3"} {
			e.offer(notice{"ops", drivers.Message{ID: id}})
		}
		synctest.Wait()
		e.close()
		e.offer(notice{"ops", drivers.Message{ID: "late"}})
		if want := map[string]int{"1": 1, "2": 1, "3": 1, "unlucky": 1}; fmt.Sprint(sent) != fmt.Sprint(want) {
			t.Errorf("sent %v", sent)
		}
		if n := e.dropped.Load(); n != 2 { // large and late
			t.Errorf("%d dropped", n)
		}
	})
}

// If the broker is away when the host stops, the stop takes one budget at most, however many events are left.
func TestEventsDoNotHoldUpAStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := newSender(slog.New(slog.DiscardHandler), func(_ context.Context, _ string, ms []drivers.Message) []drivers.Sent {
			results := make([]drivers.Sent, len(ms))
			for i := range results {
				results[i].Err = errors.New("no answer")
			}
			return results
		})
		for i := range maxPending {
			e.offer(notice{fmt.Sprint("queue ", i%7), drivers.Message{ID: fmt.Sprint(i)}})
		}
		began := time.Now()
		e.close()
		if took := time.Since(began); took > budget+time.Second {
			t.Errorf("it took %s", took)
		}
		if n := e.dropped.Load(); n != maxPending {
			t.Errorf("%d of %d are dropped", n, maxPending)
		}
		e.close()
	})
}

// Waiting events have a common size limit, because dead letters can be large. Sent events make room for new ones.
func TestEventsAreBoundedInSize(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hold := make(chan struct{})
		e := newSender(slog.New(slog.DiscardHandler), func(_ context.Context, _ string, ms []drivers.Message) []drivers.Sent {
			<-hold
			return make([]drivers.Sent, len(ms))
		})
		large := notice{"ops", drivers.Message{Payload: make([]byte, maxBytes/4)}}
		for range 6 {
			e.offer(large)
		}
		if n := e.dropped.Load(); n != 2 {
			t.Errorf("%d of 6 quarters are dropped", n)
		}
		close(hold)
		synctest.Wait()
		e.offer(notice{"ops", drivers.Message{Payload: make([]byte, 2*maxBytes)}}) // a single event may exceed the limit
		e.close()
		if n, left := e.dropped.Load(), e.bytes.Load(); n != 2 || left != 0 {
			t.Errorf("%d are dropped in the end, and %d bytes held", n, left)
		}
	})
}

// All runs of a large queue fail at the same moment.
func TestBurstOfEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sent := 0
		e := newSender(slog.New(slog.DiscardHandler), func(_ context.Context, _ string, ms []drivers.Message) []drivers.Sent {
			time.Sleep(5 * time.Millisecond)
			sent += len(ms)
			return make([]drivers.Sent, len(ms))
		})
		for range 10_000 {
			e.offer(notice{"ops", drivers.Message{Payload: make([]byte, 2<<10)}})
		}
		e.close()
		if sent != 10_000 {
			t.Errorf("%d sent, %d dropped", sent, e.dropped.Load())
		}
	})
}

// A payload counts against the host's memory for as long as it waits for the broker.
func TestWaitingNoticesAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		answer := make(chan struct{})
		e := newSender(slog.New(slog.DiscardHandler), func(_ context.Context, _ string, ms []drivers.Message) []drivers.Sent {
			<-answer
			return make([]drivers.Sent, len(ms))
		})
		var held atomic.Int64
		e.hold = func(bytes int64) { held.Add(bytes) }
		e.offer(notice{"ops", drivers.Message{Payload: make([]byte, 1000)}})
		synctest.Wait()
		waiting := held.Load()
		close(answer)
		if e.close(); waiting != 1000 || held.Load() != 0 {
			t.Errorf("%d bytes are counted while the notice waits, and %d afterwards", waiting, held.Load())
		}
	})
}
