package copying_test

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/copying"
	"github.com/guesthand/guesthand/drivers/internal/polling"
)

// many is a broker whose messages cannot be copied. It ignores delays, as if a renewal had come just after them.
type many struct {
	single
	mu      sync.Mutex
	visible []*copying.Message
}

func (b *many) Ask(_ context.Context, n int) (got []copying.Arrival, err error) {
	time.Sleep(10 * time.Millisecond)
	b.mu.Lock()
	defer b.mu.Unlock()
	n = min(n, len(b.visible))
	for _, m := range b.visible[:n] {
		got = append(got, copying.Arrival{At: time.Now(), Message: &copying.Message{ID: m.ID, Count: m.Count + 1, Content: bare{}}})
	}
	b.visible = b.visible[n:]
	return got, nil
}

func (b *many) End(_ context.Context, ends []copying.End) []error {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, e := range ends {
		if e.Stays {
			b.visible = append(b.visible, e.Message)
		}
	}
	return make([]error, len(ends))
}

// distant is a place that answers after roundTrip.
type distant struct{ copying.Place }

const roundTrip = 20 * time.Millisecond

func (d distant) Get(ctx context.Context, id string) (copying.Record, bool, error) {
	time.Sleep(roundTrip)
	return d.Place.Get(ctx, id)
}

func (d distant) Put(ctx context.Context, id string, r copying.Record) error {
	time.Sleep(roundTrip)
	return d.Place.Put(ctx, id, r)
}

func (d distant) Drop(ctx context.Context, id string) error {
	time.Sleep(roundTrip)
	return d.Place.Drop(ctx, id)
}

// openMany opens a queue with n messages and a distant place.
func openMany(t *testing.T, n int) *copying.Queue {
	b := &many{}
	for i := range n {
		b.visible = append(b.visible, &copying.Message{ID: fmt.Sprint(i)})
	}
	log := slog.New(slog.DiscardHandler)
	q := copying.New(copying.Options{
		QueueOptions: drivers.QueueOptions{Name: "q"}, Log: log, Lease: lease, MaxDelay: time.Hour, MaxSize: 1000,
		CallTimeout: lease, Place: distant{copying.NewPlace(nil, "", log)}, OnClose: func() {},
		Polling: polling.Options[*copying.Message]{Broker: "the broker", Log: log, Batch: n, Parallel: 1, Fresh: lease / 2},
	}, b)
	t.Cleanup(func() {
		if err := q.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
	return q
}

// settleNext receives n messages and settles them in one batch.
func settleNext(t *testing.T, q *copying.Queue, n int, s drivers.Settlement) {
	t.Helper()
	var ss []drivers.Settlement
	for len(ss) < n {
		ds, err := q.Receive(t.Context(), n-len(ss))
		if err != nil {
			t.Fatal(err)
		}
		for _, s.Delivery = range ds {
			ss = append(ss, s)
		}
	}
	for _, err := range q.Settle(t.Context(), ss) {
		if err != nil {
			t.Fatal(err)
		}
	}
}

// A large batch must not take a round trip to the place for each message: its leases would end.
func TestDistantPlace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const n = 512
		q := openMany(t, n)
		began := time.Now()
		settleNext(t, q, n, drivers.Settlement{Verdict: drivers.Requeue})
		settleNext(t, q, n, drivers.Settlement{Verdict: drivers.Ack})
		if took := time.Since(began); took > n*roundTrip/4 {
			t.Errorf("a retry and a success of %d messages took %s", n, took)
		}
	})
}

// A renewal that is still on its way can replace a retry's delay at the broker. The message must wait anyway.
func TestRetryThatComesEarly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := openMany(t, 1)
		began := time.Now()
		settleNext(t, q, 1, drivers.Settlement{Verdict: drivers.Requeue, Delay: time.Minute})
		settleNext(t, q, 1, drivers.Settlement{Verdict: drivers.Ack})
		if took := time.Since(began); took < time.Minute {
			t.Errorf("a retry with a delay of a minute ran after %s", took)
		}
	})
}
