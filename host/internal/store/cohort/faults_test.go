package cohort_test

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/store/cohort"
)

// hooked passes each write through a function, which can refuse it or let something happen first.
type hooked struct {
	mortalBucket
	around func(key string, write func() error) error
}

func (b hooked) Put(ctx context.Context, key, value []byte, ttl time.Duration) error {
	return b.around(string(key), func() error { return b.mortalBucket.Put(ctx, key, value, ttl) })
}

func (b hooked) Create(ctx context.Context, key, value []byte, ttl time.Duration) error {
	return b.around(string(key), func() error { return b.mortalBucket.Create(ctx, key, value, ttl) })
}

func (b hooked) Replace(ctx context.Context, key, old, value []byte, ttl time.Duration) error {
	return b.around(string(key), func() error { return b.mortalBucket.Replace(ctx, key, old, value, ttl) })
}

func (w *world) hookedHost(around func(key string, write func() error) error) *host {
	h := w.host()
	o := h.options()
	o.Bucket = hooked{mortalBucket{w.bucket, h}, around}
	h.Store = cohort.New(o)
	return h
}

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

func TestOutageIsNoFullStore(t *testing.T) {
	for _, fault := range []error{errors.New("read-only during a failover"), io.EOF} {
		w := newWorld(t)
		w.host().start(cohort.Settings{}, 2)
		w.host().end(0, 0, cohort.Succeeded, "first")
		_, err := w.hookedHost(func(string, func() error) error { return fault }).Delete(t.Context(), id)
		if got := must(w.host().Members(t.Context(), id, cohort.Filter{})).Items[0].Result; err == nil || got != "first" {
			t.Errorf("with %q, Delete() = %v and leaves the result %q, want an error and the result", fault, err, got)
		}
	}
}

// Only a quota has an error of its own. A server that is out of memory or disk answers with an ordinary error.
func TestFullServer(t *testing.T) {
	w := newWorldOf(t, storeSize)
	h := w.hookedHost(func(_ string, write func() error) error {
		err := write()
		if errors.Is(err, drivers.ErrQuota) {
			return errors.New("out of memory")
		}
		return err
	})
	h.start(cohort.Settings{}, 4)
	must(0, h.endWith(500_000, 0, 1, 2))
	must(h.Cancel(t.Context(), id))
	if _, err := h.Delete(t.Context(), id); err != nil || !w.hasRoom() {
		t.Errorf("Delete() of a cancelled cohort = %v, want nil and room in the store", err)
	}
}

// The bucket goes back to a state from before an addition, but the queue still has that addition's member.
func TestNumberThatIsGivenOutAgain(t *testing.T) {
	w := newWorld(t)
	h := w.host()
	h.open(cohort.Settings{})
	backup := must(w.bucket.Get(t.Context(), []byte(id+"-head")))
	add := func(payload string) *drivers.Delivery {
		must(h.Add(t.Context(), id, cohort.Addition{Key: payload, Messages: []*cohort.Message{{Queue: "q", Job: "work", Payload: []byte(payload)}}}))
		m := w.members[len(w.members)-1]
		return &drivers.Delivery{ID: m.ID, Payload: m.Payload}
	}
	old := add("old")
	must(0, w.bucket.Put(t.Context(), []byte(id+"-head"), backup, 0))
	later := add("new")
	if w.ref(0, 0) != w.ref(1, 0) {
		t.Fatalf("the members are %v and %v, want the same number twice", w.ref(0, 0), w.ref(1, 0))
	}
	must(0, h.Count(t.Context(), []cohort.End{{Ref: w.ref(0, 0), State: cohort.Succeeded, Details: cohort.Details{Sum: cohort.Sum(old)}}})[0])
	for d, want := range map[*drivers.Delivery]cohort.State{old: cohort.Succeeded, later: cohort.Waiting} {
		if got, _, err := h.Arrive(t.Context(), w.ref(1, 0), "q", d, time.Now()); got != want || err != nil {
			t.Errorf("Arrive(%s) = %v, %v; want %v", d.Payload, got, err, want)
		}
	}
}

// One host is slow to take a cohort out of the index. Meanwhile, another one opens a cohort with the same id.
func TestReopenedCohortStaysInTheIndex(t *testing.T) {
	for name, tt := range map[string]struct {
		before, slow, meanwhile func(*host)
		closing                 int
	}{
		"end": {
			slow:      func(h *host) { must(h.Seal(h.w.t.Context(), id)) },
			meanwhile: func(h *host) { must(h.Delete(h.w.t.Context(), id)) },
			closing:   2,
		},
		"deletion": {
			before:  func(h *host) { must(h.Seal(h.w.t.Context(), id)) },
			slow:    func(h *host) { must(h.Delete(h.w.t.Context(), id)) },
			closing: 2,
		},
		"sweep after the head has expired": {
			before: func(*host) { time.Sleep(15 * 24 * time.Hour) },
			slow: func(h *host) {
				ctx, cancel := context.WithTimeout(h.w.t.Context(), 5*time.Second)
				defer cancel()
				h.Run(ctx)
			},
			closing: 1,
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, reopened := newWorld(t), false
				w.host().open(cohort.Settings{})
				time.Sleep(time.Second) // cohorts with one id differ in their times
				if tt.before != nil {
					tt.before(w.host())
				}
				tt.slow(w.hookedHost(func(key string, write func() error) error {
					if strings.HasPrefix(key, "index-") && !reopened {
						reopened = true
						if tt.meanwhile != nil {
							tt.meanwhile(w.host())
						}
						w.host().open(cohort.Settings{Timeout: time.Minute})
					}
					return write()
				}))
				w.sweep(2 * time.Minute)
				w.expect("expired", cohort.Counts{}, tt.closing)
			})
		})
	}
}
