package cohort_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/store/cohort"
)

// erasing returns a host for which a job is a customer, and for which eve was erased at a time.
func (w *world) erasing(at time.Time) *host {
	h := w.host()
	o := h.options()
	o.Existing = w.bucket
	o.Whose = func(_ string, d *drivers.Delivery) (string, string) { return d.Job, strings.TrimPrefix(d.Job, "work") }
	o.Erased = func(_ string, d *drivers.Delivery) bool { return d.Job == "eve" && !d.EnqueuedAt.After(at) }
	h.Store = cohort.New(o)
	return h
}

func (h *host) eraseEve(until time.Time) (cohort.Found, error) {
	return h.Erase(h.w.t.Context(), cohort.Erasure{Has: func(customer string) bool { return customer == "eve" },
		Until: until, Covers: func(string, string) bool { return true }})
}

// has reports whether any value of the bucket contains a text.
func (w *world) has(text string) bool {
	keys, _, err := w.bucket.(drivers.KeyLister).ListKeys(w.t.Context(), nil, "", 0)
	for _, key := range must(keys, err) {
		if strings.Contains(string(must(w.bucket.Get(w.t.Context(), key))), text) {
			return true
		}
	}
	return false
}

func TestErasureOfLargeResultsSurvivesAKillAtEachWrite(t *testing.T) {
	for _, customers := range [][2]string{{"eve", "acme"}, {"acme", "eve"}} {
		for writes := int64(1); writes < 6; writes++ {
			synctest.Test(t, func(t *testing.T) {
				w, now := newWorld(t), time.Now()
				h := w.erasing(now)
				h.start(cohort.Settings{}, 2)
				var ends []cohort.End
				want := make([]cohort.Member, 2)
				for i, size := range []int{10, 100_000} { // both are in one blob, of which the second fills several parts
					name := customers[i]
					d := cohort.Details{ID: "ID-of-" + name, Result: []byte(strings.Repeat(name[:3], size)),
						Customer: name, Sent: now.UnixMilli()}
					ends = append(ends, cohort.End{Ref: w.ref(i, 0), State: cohort.Succeeded, Details: d})
					if want[i] = (cohort.Member{Number: i, State: "succeeded", Reason: "erased"}); name == "acme" {
						want[i] = cohort.Member{Number: i, State: "succeeded", ID: d.ID, Result: string(d.Result)}
					}
				}
				must(0, h.Count(t.Context(), ends)[0])
				h.writes.Store(writes)
				if _, err := h.eraseEve(now); err != nil {
					must(w.host().Members(t.Context(), id, cohort.Filter{}))
					must(w.erasing(now).eraseEve(now))
				}
				if got := must(w.host().Members(t.Context(), id, cohort.Filter{})).Items; fmt.Sprint(got) != fmt.Sprint(want) {
					t.Errorf("after a kill at write %d, the members are %.200s, want %.200s", writes, fmt.Sprint(got), fmt.Sprint(want))
				}
				if w.has("ID-of-eve") || w.has("ZXZlZXZl") { // "eveeve" in Base64
					t.Errorf("after a kill at write %d, the bucket still has eve's member", writes)
				}
			})
		}
	}
}

func TestErasureOfWhatOlderHostsHaveCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, now := newWorld(t), time.Now()
		h := w.erasing(now)
		h.start(cohort.Settings{}, 2)
		for i, job := range []string{"eve", "work"} {
			must(0, h.Count(t.Context(), []cohort.End{{Ref: w.ref(i, 0), State: cohort.Dead,
				Details: cohort.Details{Job: job, Error: "of-" + job}}})[0])
		}
		got, want := must(h.eraseEve(now)), cohort.Found{Results: 1, Unowned: true}
		if got != want || w.has("of-eve") || !w.has("of-work") {
			t.Errorf("Erase() = %+v, want %+v, and only the error of eve's handler gone", got, want)
		}
	})
}

func TestErasedMembersThatWereNotSentAreHeldBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		h := w.host()
		h.open(cohort.Settings{})
		h.writes.Store(2) // the messages and the head
		if _, err := h.Add(t.Context(), id, cohort.Addition{Seal: true,
			Messages: append(messages(1), &cohort.Message{Queue: "q", Job: "eve"})}); err == nil {
			t.Fatal("the host has sent the members before its kill")
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		w.erasing(time.Now()).Run(ctx)
		w.expect("sealed", cohort.Counts{Total: 2, Waiting: 1, Cancelled: 1}, 0)
		if len(w.members) != 1 || w.has(`"eve"`) {
			t.Errorf("the hosts have sent %+v, want only the other customer's member", w.members)
		}
	})
}

func TestOuterCohortDoesNotWaitForAnErasedClosingMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, now, inner := newWorld(t), time.Now(), cohort.ID("inner")
		h := w.erasing(now)
		h.open(cohort.Settings{})
		closing := &cohort.Message{Queue: "q", Job: "eve", ID: "ID-of-eve", Closes: &cohort.Plan{ID: inner, Members: messages(1)}}
		must(h.Add(t.Context(), id, cohort.Addition{Seal: true, Messages: []*cohort.Message{closing}}))
		must(h.eraseEve(now))
		w.expect("done", cohort.Counts{Total: 1, Cancelled: 1}, 1)
		h.end(0, 0, cohort.Succeeded, "")
		if c := must(h.Get(t.Context(), inner)); c.State != "done" || c.Reason != "erased" || len(w.members) != 1 || w.has("ID-of-eve") {
			t.Errorf("the inner cohort is %+v after %d messages, want it done without its closing message", c, len(w.members))
		}
	})
}
