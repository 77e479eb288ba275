package cohort_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/cohort"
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

func TestOutageCostsNoResults(t *testing.T) {
	type outage struct {
		writes int    // how long it lasts
		keys   string // a part of the keys that it affects
		err    error
	}
	faults := map[string]outage{}
	for n := 1; n <= 8; n++ {
		faults[fmt.Sprint("all are refused for ", n, " writes")] = outage{n, "", errors.New("read-only during a failover")}
		faults[fmt.Sprint("results get no answer for ", n, " writes")] = outage{n, "-blob-", context.DeadlineExceeded}
		faults[fmt.Sprint("results lose the connection for ", n, " writes")] = outage{n, "-blob-", io.EOF}
	}
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			w, writes := newWorld(t), 0
			w.host().start(cohort.Settings{}, 2)
			w.host().end(0, 0, cohort.Succeeded, "first")
			must(w.host().Cancel(t.Context(), id))
			h := w.hookedHost(func(key string, write func() error) error {
				if writes++; writes <= fault.writes && strings.Contains(key, fault.keys) {
					return fault.err
				}
				return write()
			})
			for try := 0; ; try++ {
				err := h.endWith(5, 1)
				if err == nil {
					break
				}
				if try > 10 {
					t.Fatalf("Count() after the outage = %v, want nil", err)
				}
			}
			for _, m := range must(h.Members(t.Context(), id, cohort.Filter{})).Items {
				if len(m.Result) != 5 {
					t.Errorf("after the outage, member %d has the result %q, want its 5 bytes", m.Number, m.Result)
				}
			}
		})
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
	if err := h.endWith(500_000, 3); err != nil || !w.hasRoom() {
		t.Errorf("Count() in a cancelled cohort = %v, want nil and room in the store", err)
	}
	w.expect("cancelled", cohort.Counts{Total: 4, Succeeded: 4}, 1)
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
