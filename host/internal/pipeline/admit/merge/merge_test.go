package merge

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/store/limit"
)

// message returns message n, sent now.
func message(n int) Message {
	return Message{Queue: "q", Handler: "job", Value: "key", Delivery: &drivers.Delivery{
		ID: fmt.Sprint(n), EnqueuedAt: time.Now(), Order: drivers.Order{Series: "s", Number: uint64(n)}}}
}

type rule func(Message) (Answer, error)

func debouncedMessage(s *Store, longest time.Duration) rule {
	return func(m Message) (Answer, error) { return s.Debounce(context.Background(), m, 30*time.Second, longest) }
}

func unique(s *Store, overtakes bool) rule {
	return func(m Message) (Answer, error) {
		return s.Unique(context.Background(), UniqueMessage{Message: m, Overtakes: overtakes})
	}
}

// deliver asks as the waiting room does: first, and again before the start.
func (r rule) deliver(m Message) string {
	for _, m.Starts = range []bool{false, true} {
		switch a, err := r(m); {
		case err != nil:
			return err.Error()
		case a.Into != "":
			return "into " + a.Into
		case !a.Until.IsZero():
			return "waits " + time.Until(a.Until).String()
		}
	}
	return "runs"
}

func (r rule) after(t *testing.T, seconds int, m Message, want string) {
	t.Helper()
	time.Sleep(time.Duration(seconds) * time.Second)
	if got := r.deliver(m); got != want {
		t.Errorf("message %s %s, want: %s", m.ID, got, want)
	}
}

// faulty is a bucket whose writes can fail, and whose reads can be fixed.
type faulty struct {
	limit.Bucket
	refuse error
	value  string
	key    string // the last that was read
	reads  int
}

func (f *faulty) Get(ctx context.Context, key []byte) ([]byte, error) {
	f.reads++
	if f.key = string(key); f.value != "" {
		return []byte(f.value), nil
	}
	return f.Bucket.Get(ctx, key)
}

func (f *faulty) Replace(ctx context.Context, key, old, value []byte, ttl time.Duration) error {
	if f.refuse != nil {
		return f.refuse
	}
	return f.Bucket.Replace(ctx, key, old, value, ttl)
}

func TestRules(t *testing.T) {
	for name, test := range map[string]func(t *testing.T, s *Store, b *faulty){
		"the newest runs after the wait": func(t *testing.T, s *Store, _ *faulty) {
			r, one, two, three := debouncedMessage(s, 0), message(1), message(2), message(3)
			r.after(t, 0, one, "waits 30s")
			r.after(t, 10, three, "waits 30s")
			r.after(t, 20, one, "into 3")
			r.after(t, 0, three, "waits 10s")
			r.after(t, 10, three, "runs")
			r.after(t, 60, two, "into 3")
			r.after(t, 0, three, "runs") // its host died
			r.after(t, 0, message(4), "waits 30s")
		},
		"a start needs no read of its own": func(t *testing.T, s *Store, b *faulty) {
			r, one := debouncedMessage(s, 0), message(1)
			r.after(t, 0, one, "waits 30s")
			r.after(t, 30, one, "runs")
			if b.reads != 2 {
				t.Errorf("%d reads for two deliveries", b.reads)
			}
		},
		"another host writes just before the start": func(t *testing.T, s *Store, b *faulty) {
			r, other := debouncedMessage(s, 0), debouncedMessage(New(b), 0)
			for i, wait := range []time.Duration{0, 30 * time.Second} { // by its copy, the message would wait or run
				m, newer := message(2*i+1), message(2*i+2)
				r.after(t, 0, m, "waits 30s")
				time.Sleep(wait)
				if _, err := r(m); err != nil {
					t.Fatal(err)
				}
				other.after(t, 0, newer, "waits 30s")
				m.Starts = true
				if a, err := r(m); err != nil || a.Into != newer.ID {
					t.Errorf("after %s: %+v, %v", wait, a, err)
				}
			}
		},
		"a busy key runs after max": func(t *testing.T, s *Store, _ *faulty) {
			r := debouncedMessage(s, 50*time.Second)
			r.after(t, 0, message(1), "waits 30s")
			two := message(2)
			r.after(t, 25, two, "waits 25s")
			r.after(t, 25, message(3), "runs")
			r.after(t, 0, two, "into 3")
			r.after(t, 0, message(4), "waits 30s")
		},
		"no merge without an order": func(t *testing.T, s *Store, _ *faulty) {
			r, ms := debouncedMessage(s, 0), []Message{message(9), message(4), message(3), message(2), message(1)}
			ms[1].Order.Series, ms[2].Value = "another", "another"
			ms[3].Order, ms[4].Order = drivers.Order{}, drivers.Order{} // sent at the same moment
			for _, m := range ms {
				r.after(t, 0, m, "waits 30s")
			}
			for _, m := range ms {
				r.after(t, 30, m, "runs")
			}
			r.after(t, 0, message(1), "runs") // the broker counts from 1 again
		},
		"a broker that counts again soon loses no message": func(t *testing.T, s *Store, _ *faulty) {
			r, old, slow := debouncedMessage(s, 0), message(9), message(8)
			slow.EnqueuedAt = old.EnqueuedAt.Add(5 * time.Second) // the transaction of message 9 began first, and inserted last
			r.after(t, 6, old, "waits 30s")
			r.after(t, 0, slow, "into 9")
			r.after(t, 30, old, "runs")
			r.after(t, 0, message(1), "runs")
		},
		"a follow-up message of a repeated number counts as a new message": func(t *testing.T, s *Store, _ *faulty) {
			r := debouncedMessage(s, 0)
			followUp := func(n int, parentSent time.Time) Message {
				m := message(n)
				m.ID, m.Once, m.Unseen = "7.0", []byte("same"), true
				m.Headers = drivers.Header{abi.HeaderNumberedAt: {parentSent.Format(time.RFC3339Nano)}}
				return m
			}
			first := time.Now()
			r.after(t, 0, followUp(1, first), "waits 30s")
			r.after(t, 0, message(2), "waits 30s")
			r.after(t, 60, followUp(3, first), "into 2")
			r.after(t, 0, followUp(4, time.Now()), "waits 30s")
		},
		"one waits, and the next is taken after its start": func(t *testing.T, s *Store, _ *faulty) {
			r, one, late := unique(s, false), message(1), message(3)
			r.after(t, 60, one, "waits 1s")
			r.after(t, 0, message(2), "into 1")
			r.after(t, 5, one, "runs")
			r.after(t, 0, late, "waits 1s") // sent long ago, but its transaction has only just committed
			r.after(t, 0, one, "runs")
			r.after(t, 1, late, "runs")
		},
		"a backlog that was overtaken is merged by its time": func(t *testing.T, s *Store, _ *faulty) {
			r, one, two, three := unique(s, true), message(1), message(2), message(3)
			r.after(t, 0, one, "waits 1s")
			r.after(t, 0, two, "into 1")
			r.after(t, 1, one, "waits 4s")
			near := message(4)
			r.after(t, 4, one, "runs")
			r.after(t, 600, three, "into 1")
			r.after(t, 0, near, "waits 1s") // by a slow clock, it may have been sent after the start
		},
		"a run does not stand for a message that is due later": func(t *testing.T, s *Store, _ *faulty) {
			r, delayed, two := unique(s, true), message(1), message(2)
			delayed.Headers = drivers.Header{abi.HeaderNotBefore: {time.Now().Add(time.Minute).Format(time.RFC3339)}}
			r.after(t, 10, two, "waits 1s")
			r.after(t, 1, two, "runs")
			r.after(t, 49, delayed, "waits 1s")
			r.after(t, 1, delayed, "runs")
		},
		"a wait that ends during the decision starts nothing": func(t *testing.T, _ *Store, _ *faulty) {
			e, m := uniqueEntry{Waiting: []uint64{1}, Due: time.Now()}, UniqueMessage{Message: message(1)}
			m.Starts = true
			if a, _ := e.decide(m, 1, e.Due.Add(-time.Nanosecond)); a.Until.IsZero() {
				t.Errorf("the message runs, and the entry is %+v", e)
			}
		},
		"a message that stays away holds up no other": func(t *testing.T, s *Store, _ *faulty) {
			r, one, two := unique(s, false), message(1), message(2)
			r.after(t, 0, one, "waits 1s")
			r.after(t, 5, two, "waits 1s")
			r.after(t, 1, two, "runs")
			r.after(t, 60, one, "into 2")
		},
		"a provisional message stands for no other": func(t *testing.T, s *Store, _ *faulty) {
			r, one := unique(s, false), message(1)
			one.Provisional = true
			r.after(t, 0, one, "waits 0s")
			r.after(t, 0, message(2), "waits 1s")
		},
		"a full store drains": func(t *testing.T, s *Store, b *faulty) {
			u, d, one := unique(s, false), debouncedMessage(s, 0), message(1)
			u.after(t, 0, one, "waits 1s")
			d.after(t, 0, one, "waits 30s")
			b.refuse = drivers.ErrQuota
			u.after(t, 0, message(2), "runs")
			d.after(t, 0, message(2), "runs")
			u.after(t, 1, one, "waits 9s")
			u.after(t, 9, one, "runs")
			b.refuse = errors.New("no answer")
			d.after(t, 0, message(3), "no answer")
		},
		"format 1 is read, and a newer one is not": func(t *testing.T, s *Store, b *faulty) {
			b.value = `{"id":"7","n":7,"sent":"2000-01-01T00:00:00Z","due":"2000-01-01T00:00:20Z"}`
			debouncedMessage(s, 0).after(t, 0, message(6), "into 7")
			debouncedMessage(s, 0).after(t, 0, message(7), "waits 20s")
			if b.key != "24d60771756a32a5c663ca46a8e210e1" {
				t.Errorf("the entry's key is %s", b.key)
			}
			b.value = `{"waiting":[649630781237548222],"due":"2000-01-01T00:00:03Z","id":"7","covered":[11237763598923651027]}`
			unique(s, false).after(t, 0, message(1), "waits 3s")
			unique(s, false).after(t, 0, message(2), "into 7")
			b.value = `{"format":2}`
			if _, err := unique(s, false)(message(1)); !errors.As(err, new(*stored.NewerError)) {
				t.Errorf("a newer entry: %v", err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := &faulty{Bucket: limit.Alone()}
				test(t, New(b), b)
			})
		})
	}
}

// Messages arrive in any order, hosts die before they settle, and the store loses everything. Still a run begins after
// the last message was sent and is completed. With debounce it is that message's run.
func TestLastChangeRuns(t *testing.T) {
	for seed := range uint64(400) {
		synctest.Test(t, func(t *testing.T) {
			random, b := rand.New(rand.NewPCG(seed, 0)), &faulty{Bucket: limit.Alone()}
			s, kind := New(b), seed%4
			r := []rule{debouncedMessage(s, 0), debouncedMessage(s, 40*time.Second), unique(s, false), unique(s, true)}[kind]
			const last = 12
			var queue []Message
			done := false
			for sent := 0; sent < last || len(queue) > 0; time.Sleep(time.Duration(random.IntN(3000)) * time.Millisecond) {
				if sent < last && (len(queue) == 0 || random.IntN(3) == 0) {
					sent++
					queue = append(queue, message(sent))
				}
				if random.IntN(100) == 0 {
					b.Bucket = limit.Alone()
				}
				i := random.IntN(len(queue))
				if got := r.deliver(queue[i]); got[0] != 'w' && random.IntN(2) == 0 {
					done = done || got == "runs" && sent == last && (kind > 1 || queue[i].Order.Number == last)
					queue = slices.Delete(queue, i, i+1)
				}
			}
			if !done {
				t.Errorf("seed %d: the last change did not run", seed)
			}
		})
	}
}

func TestHostsAgreeOnOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bucket := limit.Alone()
		var waiting, merged atomic.Int32
		var hosts sync.WaitGroup
		for n := range 50 {
			hosts.Go(func() {
				switch a, err := unique(New(bucket), false)(message(n)); {
				case err != nil:
					t.Error(err)
				case a.Into == "":
					waiting.Add(1)
				default:
					merged.Add(1)
				}
			})
		}
		hosts.Wait()
		if waiting.Load() != 1 || merged.Load() != 49 {
			t.Errorf("%d wait, and %d are merged", waiting.Load(), merged.Load())
		}
	})
}
