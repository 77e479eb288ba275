package admit

import (
	"context"
	"iter"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/config"
)

// queue is a room and the least that a worker does around it. Its work and receive need a synctest bubble.
type queue struct {
	*Room
	handler config.Handler
	length  time.Duration // of a run
	plans   int

	mu       sync.Mutex
	owners   map[string]*owner
	ran      []string
	needless map[string]Reason
	back     map[string]drivers.Settlement
}

// newQueue returns a queue whose messages all have the job "job". Its slots do not work yet.
func newQueue(h *Host, c config.Queue) *queue {
	q := &queue{handler: config.Handler{Job: "job"}, length: time.Millisecond, owners: map[string]*owner{},
		needless: map[string]Reason{}, back: map[string]drivers.Settlement{}}
	q.Room = h.NewRoom(c, Options{
		Loaded: func(*Message, time.Time) bool { return true },
		Config: func() *config.Queue { return &c }, Lease: time.Minute, Log: slog.New(slog.DiscardHandler),
		Paused:   func(string, time.Time) time.Duration { return 0 },
		Jobs:     func() iter.Seq[string] { return slices.Values([]string{"job"}) },
		Customer: func(d *drivers.Delivery) string { return "customer of " + d.ID },
		Plans:    func() int { return q.plans },
		Keep:     q.keep,
		Requeue:  func(m *Message, s drivers.Settlement, _ bool) { q.note(func() { q.back[m.ID] = s }) },
		DropLost: func(*Message) bool { return false },
	})
	return q
}

func (q *queue) note(f func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	f()
}

// look is for reading while a run sleeps: the race detector does not know that its timer waits for the test.
func (q *queue) look(f func()) {
	q.Room.mu.Lock()
	defer q.Room.mu.Unlock()
	q.note(f)
}

func (q *queue) keep(ms []*Message, received []*drivers.Delivery) []*Message {
	for _, d := range received {
		o := &owner{Message: Message{Delivery: d}}
		o.Owner = o
		q.note(func() { q.owners[d.ID] = o })
		ms = append(ms, &o.Message)
	}
	return ms
}

// work starts the slots. They stop with the test, if stop was not called before.
func (q *queue) work(t *testing.T) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var slots sync.WaitGroup
	for range q.o.Config().Concurrency {
		slots.Go(func() {
			s := q.NewSlot()
			for m := s.Next(); m != nil; m = s.Next() {
				q.process(ctx, s, m)
			}
		})
	}
	synctest.Wait()
	stop = sync.OnceFunc(func() {
		cancel()
		for _, m := range q.Stop() {
			q.PutBack(m, 0)
		}
		slots.Wait()
		q.Close()
	})
	t.Cleanup(stop)
	return stop
}

func (q *queue) process(ctx context.Context, s *Slot, m *Message) {
	switch began := time.Now(); s.Admit(ctx, m, &q.handler, began) {
	case Again:
		q.process(ctx, s, m)
	case Needless:
		q.Pass(m)
		q.note(func() { q.needless[m.ID] = m.Status().Why })
	case Admitted:
		q.note(func() { q.ran = append(q.ran, m.ID) })
		s.Begin(began)
		time.Sleep(q.length)
		s.End(began, began)
	}
}

// receive gives the room a message for each id, and waits until nothing moves.
func (q *queue) receive(payload []byte, ids ...string) {
	var ds []*drivers.Delivery
	for _, id := range ids {
		ds = append(ds, &drivers.Delivery{ID: id, Job: "job", Payload: payload, Received: time.Now()})
	}
	q.Add(ds)
	synctest.Wait()
}

// pass lets time go by, and waits until nothing moves.
func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// owner is the owner of a message that is never stopped.
type owner struct{ Message }

func (*owner) Cancelled() bool { return false }
func (*owner) Interrupt()      {}
func (*owner) OnStop(func())   {}

// inBubble is synctest.Test with a clock that shows a time after the start of this process, as a real one does.
func inBubble(t *testing.T, f func(*testing.T)) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Hour - time.Duration(clock.Ticks(time.Now())))
		f(t)
	})
}
