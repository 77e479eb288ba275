package admit

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/memdriver"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/store/limit"
)

// brokered is a queue that works with a memory broker until the test ends. Its leases outlast the test.
type brokered struct {
	*queue
	t      *testing.T
	broker drivers.Queue
}

func startBrokered(t *testing.T, c config.Queue, h config.Handler, length time.Duration) brokered {
	must := func(err error) {
		if err != nil {
			t.Error(err)
		}
	}
	q := newQueue(NewHost(), c)
	d, err := memdriver.Open(t.Context(), memdriver.Options{Logger: q.o.Log})
	must(err)
	broker, err := d.OpenQueue(t.Context(), drivers.QueueOptions{Name: "q", Create: true, Lease: 24 * time.Hour})
	must(err)
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	limiter := limit.New(limit.Options{Bucket: limit.Alone(), Lease: time.Minute, Logger: q.o.Log})
	running.Go(func() { limiter.Run(t.Context()) })
	h.Job = "job"
	q.handler, q.length = h, length
	q.o.Priorities = true
	q.o.Limiter = func() *limit.Limiter { return limiter }
	q.o.MayReceive = func(context.Context) bool { return true }
	q.o.Requeue = func(m *Message, s drivers.Settlement, _ bool) {
		must(broker.Settle(context.Background(), []drivers.Settlement{s})[0])
		running.Go(func() { q.Left(m) })
	}
	must(q.OpenFair(t.Context(), c, broker))
	q.work(t)
	running.Go(func() { q.Fetch(t.Context()) })
	running.Go(func() {
		for n := q.Want(); n > 0; n = q.Want() {
			ds, err := broker.Receive(t.Context(), n)
			if t.Context().Err() != nil {
				return
			}
			must(err)
			q.Add(ds)
		}
	})
	return brokered{q, t, broker}
}

// send sends n messages of three customers. Their ids begin with the level.
func (b brokered) send(l drivers.Level, n int) {
	ms := make([]drivers.Message, n)
	for i := range ms {
		ms[i] = drivers.Message{ID: fmt.Sprint(l, i), Job: "job", Priority: l.String(), Headers: drivers.Header{"Tenant": {fmt.Sprint(i % 3)}}}
	}
	if err := drivers.FirstError(b.broker.Send(b.t.Context(), ms)); err != nil {
		b.t.Fatal(err)
	}
}

// next waits for n more runs, and returns how many of them have a level.
func (b brokered) next(n int, l drivers.Level) int {
	var ran []string
	for began := time.Now(); len(ran) < n; pass(100 * time.Millisecond) {
		if time.Since(began) > time.Hour {
			b.t.Fatalf("%d runs in an hour, want %d", len(ran), n)
		}
		b.note(func() { ran, b.ran = append(ran, b.ran...), nil })
	}
	return len(slices.DeleteFunc(ran[:n], func(id string) bool { return !strings.HasPrefix(id, l.String()) }))
}

// Wherever a backlog waits, a higher level passes it and gets most runs, but not all.
func TestLevelsWhereMessagesWait(t *testing.T) {
	running := []limit.Limit{{Running: 2}}
	for name, tt := range map[string]struct {
		fair    limit.Key
		handler config.Handler
	}{
		"slots":             {},
		"concurrency":       {handler: config.Handler{Concurrency: 2}},
		"rate":              {handler: config.Handler{Rate: config.Rate{N: 5, Per: time.Second}}},
		"low rate":          {handler: config.Handler{Rate: config.Rate{N: 10, Per: time.Minute}}},
		"limit":             {handler: config.Handler{Limits: running}},
		"fair":              {fair: "header:Tenant"},
		"fair with a limit": {fair: "header:Tenant", handler: config.Handler{Limits: running}},
	} {
		for _, higher := range []drivers.Level{drivers.High, drivers.Normal} {
			t.Run(fmt.Sprint(name, ", ", higher), func(t *testing.T) {
				inBubble(t, func(t *testing.T) {
					b := startBrokered(t, config.Queue{Concurrency: 4, Fair: tt.fair}, tt.handler, 300*time.Millisecond)
					b.send(higher+1, 60)
					b.next(10, higher)
					b.send(higher, 1)
					if b.next(15, higher) != 1 {
						t.Error("one message of the higher level is not among the next 15 runs")
					}
					b.send(higher, 50)
					if n := b.next(40, higher); n < 24 || n > 38 {
						t.Errorf("the higher level has %d of 40 runs, want about 36", n)
					}
				})
			})
		}
	}
}

// After short runs the read-ahead is large. If long runs fill it, an urgent message does not wait for all of them.
func TestUrgentPassesTheReadAhead(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		b := startBrokered(t, config.Queue{Concurrency: 1}, config.Handler{}, time.Second)
		b.look(func() {
			b.ahead.now = maxAhead
			b.ahead.average.add(time.Millisecond)
		})
		b.send(drivers.Normal, 400)
		b.next(3, drivers.High)
		b.send(drivers.High, 1)
		if b.next(6, drivers.High) != 1 {
			t.Error("the urgent message is not among the next 6 runs")
		}
	})
}
