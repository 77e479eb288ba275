package cohort_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/store/cohort"
)

func TestCancelledCohortWaitsOnlyForRunningMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		h := w.host()
		h.start(cohort.Settings{}, 600)
		must(h.Cancel(t.Context(), id))
		w.running.Store(true)
		w.sweep(5 * time.Minute)
		w.expect("cancelling", cohort.Counts{Total: 600, Waiting: 600}, 0)

		h.end(0, 0, cohort.Succeeded, "")
		w.running.Store(false)
		w.released.Store(true) // it would not tell of its runs
		w.sweep(time.Minute)
		w.expect("cancelling", cohort.Counts{Total: 600, Waiting: 599, Succeeded: 1}, 0)

		w.released.Store(false)
		w.sweep(5 * time.Second)
		w.expect("cancelled", cohort.Counts{Total: 600, Succeeded: 1, Cancelled: 599}, 1)
		w.arrives(599, 0, cohort.Cancelled)
		must(h.Delete(t.Context(), id))
		w.arrives(599, 0, cohort.Cancelled)
	})
}

// bury makes a member a dead letter, and returns its entry.
func (h *host) bury(message int) string {
	ctx, q := h.w.t.Context(), h.w.queue
	must(0, drivers.FirstError(q.Send(ctx, h.w.members[message:message+1])))
	d := must(q.Receive(ctx, 1))[0]
	h.end(message, 0, cohort.Dead, "")
	must(0, q.Settle(ctx, []drivers.Settlement{{Delivery: d, Verdict: drivers.Dead, Death: &drivers.Death{Time: time.Now()}}})[0])
	return must(q.(drivers.DeadLetters).GetDead(ctx, d.ID))[0].Entry
}

func TestHoldEndsWhenTheQueueHasRemovedTheLetters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		h := w.host()
		h.start(cohort.Settings{Hold: true}, 2)
		for _, entry := range []string{h.bury(0), h.bury(1)} {
			w.sweep(time.Minute)
			w.expect("sealed", cohort.Counts{Total: 2, Dead: 2}, 0)
			must(0, w.queue.(drivers.DeadLetters).DropDead(t.Context(), entry))
		}
		w.sweep(30 * time.Second)
		w.expect("done", cohort.Counts{Total: 2, Dead: 2}, 1)
	})
}

const storeSize = 2 << 20

// hasRoom reports whether most of a store of storeSize is free.
func (w *world) hasRoom() bool {
	ctx, key := w.t.Context(), []byte("probe")
	err := w.bucket.Put(ctx, key, make([]byte, storeSize-20<<10), 0)
	return err == nil && w.bucket.Delete(ctx, key) == nil
}

func (h *host) endWith(size int, messages ...int) error {
	var ends []cohort.End
	for _, n := range messages {
		ends = append(ends, cohort.End{Ref: h.w.ref(n, 0), State: cohort.Succeeded, Details: cohort.Details{Result: make([]byte, size)}})
	}
	return errors.Join(h.Count(h.w.t.Context(), ends)...)
}

func TestFullStore(t *testing.T) {
	for name, giveUp := range map[string]func(h *host){
		"cancelled": func(h *host) { must(h.Cancel(h.w.t.Context(), id)) },
		"expired":   func(h *host) { h.w.sweep(2 * time.Minute) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorldOf(t, storeSize)
				h := w.host()
				h.start(cohort.Settings{Timeout: time.Minute}, 4)
				if err := h.endWith(500_000, 0, 1, 2, 3); !errors.Is(err, drivers.ErrQuota) || !w.hasRoom() {
					t.Fatalf("Count() = %v, want ErrQuota and nothing left in the store", err)
				}
				for range 5 { // a repeated count needs no room
					must(0, h.endWith(500_000, 0, 1, 2))
				}
				if err := h.endWith(500_000, 3); !errors.Is(err, drivers.ErrQuota) {
					t.Fatalf("Count() = %v, want ErrQuota", err)
				}
				if got := must(h.Members(t.Context(), id, cohort.Filter{})).Items[0]; len(got.Result) != 500_000 {
					t.Errorf("the first result has %d bytes, want all while the cohort goes on", len(got.Result))
				}

				giveUp(h)
				if err := h.endWith(500_000, 3); !errors.Is(err, drivers.ErrQuota) {
					t.Fatalf("Count() in a cohort that is given up = %v, want ErrQuota", err)
				}
				for _, m := range must(h.Members(t.Context(), id, cohort.Filter{})).Items[:1] {
					if len(m.Result) != 500_000 || m.TooLarge {
						t.Errorf("member %d has a result of %d bytes and TooLarge = %v, want all of it", m.Number, len(m.Result), m.TooLarge)
					}
				}
				must(w.host().Delete(t.Context(), id))
				if err := h.endWith(500_000, 3); err != nil || !w.hasRoom() || len(w.closing) != 1 {
					t.Errorf("Count() after the deletion = %v with %d closing messages, want nil, one, and an empty store", err, len(w.closing))
				}
			})
		})
	}
}

// A full store may have no room even for a cancellation.
func TestDeleteFreesAFullStore(t *testing.T) {
	w := newWorldOf(t, storeSize)
	h := w.host()
	h.start(cohort.Settings{}, 5)
	must(0, h.endWith(500_000, 0, 1, 2))
	size := must(w.bucket.(drivers.Sizer).Size(t.Context()))
	must(0, w.bucket.Put(t.Context(), []byte("x"), make([]byte, storeSize-size.Bytes-1), 0))
	if _, err := h.Cancel(t.Context(), id); !errors.Is(err, drivers.ErrQuota) {
		t.Fatalf("Cancel() = %v, want ErrQuota", err)
	}
	if c := must(w.host().Delete(t.Context(), id)); c.State != "cancelled" || len(w.closing) != 1 {
		t.Errorf("Delete() = %+v with %d closing messages, want a cancelled cohort and one", c, len(w.closing))
	}
	w.arrives(4, 0, cohort.Cancelled)
	must(0, w.bucket.Delete(t.Context(), []byte("x")))
	if err := h.endWith(500_000, 3); err != nil || !w.hasRoom() {
		t.Errorf("Count() of a member that was running = %v, want nil and an empty store", err)
	}
}

func TestDeleteWaitsForACancelledCohortThatCanEnd(t *testing.T) {
	h := newWorld(t).host()
	h.start(cohort.Settings{}, 1)
	must(h.Cancel(t.Context(), id))
	if _, err := h.Delete(t.Context(), id); !errors.Is(err, drivers.ErrInvalid) {
		t.Errorf("Delete() while a member may run = %v, want ErrInvalid", err)
	}
}

func TestDelete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorldOf(t, storeSize)
		h := w.host()
		h.start(cohort.Settings{}, 2)
		must(0, h.endWith(500_000, 0))
		if _, err := h.Delete(t.Context(), id); !cohort.Refused(err) || !strings.Contains(err.Error(), "cancel it") {
			t.Errorf("Delete() of a cohort with a waiting member = %v, want a refusal", err)
		}
		must(0, h.endWith(500_000, 1))
		must(w.host().Delete(t.Context(), id))
		if _, err := h.Get(t.Context(), id); !errors.Is(err, drivers.ErrNotFound) || len(must(h.List(t.Context()))) > 0 || !w.hasRoom() {
			t.Errorf("Get() = %v, want no cohort, an empty list and an empty store", err)
		}

		time.Sleep(time.Second)
		h.start(cohort.Settings{}, 1) // with the same id
		h.end(2, 0, cohort.Succeeded, "")
		w.expect("done", cohort.Counts{Total: 1, Succeeded: 1}, 2)
	})
}

func TestDelayOfTheClosingMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		h := w.host()
		open := func(delay string) error {
			_, err := h.Open(t.Context(), id, cohort.Settings{}, &cohort.Message{Queue: "q", Job: "report", NotBefore: time.Now(),
				Headers: drivers.Header{abi.HeaderCohortDelay: {delay}}})
			return err
		}
		if err := open("5s"); !errors.Is(err, drivers.ErrInvalid) {
			t.Errorf("Open() with a bad delay = %v, want ErrInvalid", err)
		}
		must(0, open("5000"))
		time.Sleep(time.Hour)
		must(h.Seal(t.Context(), id))
		if got := time.Until(w.closing[0].NotBefore); got != 5*time.Second {
			t.Errorf("the closing message is due in %s, want 5s", got)
		}
	})
}

// metered counts the bytes that are written.
type metered struct {
	mortalBucket
	bytes *int
}

func (m metered) Replace(ctx context.Context, key, old, value []byte, ttl time.Duration) error {
	*m.bytes += len(old) + len(value)
	return m.mortalBucket.Replace(ctx, key, old, value, ttl)
}

func TestManyOpenCohortsCostTheSameEach(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: it only repeats one call until a store is large")
	}
	each := func(n int) int {
		w, bytes := newWorld(t), 0
		h := w.host()
		o := h.options()
		o.Bucket = metered{mortalBucket{w.bucket, h}, &bytes}
		s := cohort.New(o)
		for i := range n {
			must(s.Open(t.Context(), cohort.ID(fmt.Sprint(i)), cohort.Settings{}, &cohort.Message{Queue: "q"}))
		}
		for i := range n {
			must(s.Seal(t.Context(), cohort.ID(fmt.Sprint(i))))
		}
		return bytes / n
	}
	if few, many := each(1400), each(14_000); many > few*5/4 {
		t.Errorf("each of 14,000 cohorts writes %d bytes, and each of 1,400 only %d", many, few)
	}
}

func TestSpilledCohortsAreListedAndExpire(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: it only repeats one call until a store is large")
	}
	synctest.Test(t, func(t *testing.T) {
		const n = 400
		w := newWorld(t)
		h := w.host()
		for i := range n {
			must(h.Open(t.Context(), cohort.ID(fmt.Sprint(i)), cohort.Settings{Timeout: time.Hour}, &cohort.Message{Queue: "q", Job: "report"}))
		}
		for i := range n - 3 {
			must(h.Seal(t.Context(), cohort.ID(fmt.Sprint(i))))
		}
		if got := must(w.host().List(t.Context())); got[2].State != "open" || got[3].State != "done" {
			t.Errorf("List() begins with %+v, want the three open cohorts", got[:4])
		}
		w.sweep(time.Hour + 3*time.Minute)
		if len(w.closing) != n {
			t.Errorf("%d closing messages were sent, want %d", len(w.closing), n)
		}
		if _, err := w.bucket.Get(t.Context(), []byte("spilled")); !errors.Is(err, drivers.ErrNotFound) {
			t.Errorf("hosts still look for spilled cohorts: %v", err)
		}
	})
}

func TestCancelledMembersStayCancelledWhenTheIDReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		h := w.host()
		h.start(cohort.Settings{}, 1)
		must(h.Cancel(t.Context(), id))
		w.sweep(time.Minute)
		must(h.Delete(t.Context(), id))
		h.start(cohort.Settings{}, 1)
		w.arrives(0, 0, cohort.Cancelled)
		w.arrives(0, 1, cohort.Waiting) // a replay after the cancellation runs
		w.arrives(1, 0, cohort.Waiting)
	})
}
