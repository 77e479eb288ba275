package drivertest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
)

// send publishes a message for each id. The payload is the id.
func (s *suite) send(q drivers.Queue, ids ...string) {
	s.Helper()
	queuetest.SendIDs(s, q, ids...)
}

func (s *suite) sendMessages(q drivers.Queue, ms ...drivers.Message) {
	s.Helper()
	queuetest.Send(s, q, ms...)
}

func (s *suite) sendResults(q drivers.Queue, ms ...drivers.Message) []error {
	s.Helper()
	return queuetest.SendResults(s, q, ms...)
}

// take receives exactly n messages, so that no request stays open at the broker.
func (s *suite) take(q drivers.Queue, n int) []*drivers.Delivery {
	s.Helper()
	return queuetest.Take(s, q, n)
}

// takeByID receives these messages and returns them in the order of want.
func (s *suite) takeByID(q drivers.Queue, want ...string) []*drivers.Delivery {
	s.Helper()
	got := s.take(q, len(want))
	sorted := make([]*drivers.Delivery, len(want))
	for i, id := range want {
		at := slices.IndexFunc(got, func(d *drivers.Delivery) bool { return d.ID == id })
		if at < 0 {
			s.Fatalf("received %s, want %s", ids(got), strings.Join(want, " "))
		}
		sorted[i] = got[at]
	}
	return sorted
}

// nothing fails if a message arrives within d.
func (s *suite) nothing(q drivers.Queue, d time.Duration) {
	s.Helper()
	queuetest.Nothing(s, q, d)
}

// settle settles deliveries and fails on any error.
func (s *suite) settle(q drivers.Queue, ss ...drivers.Settlement) {
	s.Helper()
	queuetest.Settle(s, q, ss...)
}

func (s *suite) settleResults(q drivers.Queue, ss ...drivers.Settlement) []error {
	s.Helper()
	return queuetest.SettleResults(s, q, ss...)
}

func (s *suite) ack(q drivers.Queue, ds ...*drivers.Delivery) {
	s.Helper()
	for _, d := range ds {
		s.settle(q, drivers.Settlement{Delivery: d, Verdict: drivers.Ack})
	}
}

// waiter is what the suite and its parts share: the test, and a way to wait.
type waiter struct{ *testing.T }

// eventually polls until ok returns true, because a broker's own figures may lag behind.
func (w waiter) eventually(ok func() (bool, string)) {
	w.Helper()
	queuetest.Until(w, func() error {
		if done, state := ok(); !done {
			return errors.New("still " + state)
		}
		return nil
	})
}

// hasCounts waits until the queue reports these counts.
func (s *suite) hasCounts(q drivers.Queue, want drivers.Counts) {
	s.Helper()
	if s.h.DelayedInFlight {
		want.InFlight, want.Delayed = want.InFlight+want.Delayed, 0
	}
	if s.h.DepthOnly {
		want.InFlight, want.Delayed = 0, 0
	}
	s.eventually(func() (bool, string) {
		ctx, cancel := context.WithTimeout(s.Context(), patience)
		defer cancel()
		got, err := q.Counts(ctx)
		if err != nil {
			return false, "counts: " + err.Error()
		}
		old := got.Oldest
		wrong := want.Depth == 0 || time.Since(old) > time.Hour || time.Until(old) > time.Minute
		if !old.IsZero() && wrong {
			return false, fmt.Sprintf("the oldest of %d messages is from %s", want.Depth, old)
		}
		got.Oldest = time.Time{} // not every broker reports it
		want := want
		if s.h.OwnInFlight && got.InFlight <= want.InFlight {
			want.Depth -= want.InFlight - got.InFlight
			want.InFlight = got.InFlight
		}
		return got == want, fmt.Sprintf("counts %+v, want %+v", got, want)
	})
}

// finished waits until the queue has no unfinished messages.
func (s *suite) finished(q drivers.Queue) {
	s.Helper()
	queuetest.HasDepth(s, q, 0)
}

// hasCarry checks a delivery's carry. It ignores stalls if the broker does not count them exactly.
func (s *suite) hasCarry(d *drivers.Delivery, want drivers.Carry) {
	s.Helper()
	got := d.Carry
	if !s.caps.ExactCounts || s.h.StallsOfHeld && d.Held && got.Stalls > want.Stalls {
		got.Stalls = want.Stalls
	}
	if got.Tally != want.Tally {
		s.Errorf("%s: tally %+v, want %+v", d.ID, got.Tally, want.Tally)
	}
	if !bytes.Equal(got.State, want.State) {
		s.Errorf("%s: state %q, want %q", d.ID, got.State, want.State)
	}
	if !slices.EqualFunc(got.Errors, want.Errors, sameError) {
		s.Errorf("%s: errors %+v, want %+v", d.ID, got.Errors, want.Errors)
	}
}

func sameError(a, b drivers.RunError) bool {
	same := a.At.Equal(b.At)
	a.At, b.At = time.Time{}, time.Time{}
	return same && a == b
}

// hasHeaders checks that the producer's headers arrived. There may be others.
func (s *suite) hasHeaders(got, want drivers.Header) {
	s.Helper()
	for name, values := range want {
		if !slices.Equal(got[name], values) {
			s.Errorf("header %s is %q, want %q", name, got[name], values)
		}
	}
}

// notBefore fails if it is called before earliest.
func (s *suite) notBefore(what string, earliest time.Time) {
	s.Helper()
	if early := time.Until(earliest); early > slack {
		s.Errorf("%s came %s too early", what, early)
	}
}

// soonAfter fails if it is called much later than due.
func (s *suite) soonAfter(what string, due time.Time, wait time.Duration) {
	s.Helper()
	maximum := max(patience/3, wait/2)
	if s.bubble {
		maximum = s.caps.Granularity
	}
	if late := time.Since(due); late > maximum {
		s.Errorf("%s came %s late", what, late)
	}
}

func ids(ds []*drivers.Delivery) string {
	out := make([]string, len(ds))
	for i, d := range ds {
		out[i] = d.ID
	}
	return fmt.Sprintf("%q", out)
}

func numbered(prefix string, n int) []string {
	out := make([]string, n)
	for i := range out {
		out[i] = fmt.Sprintf("%s%03d", prefix, i)
	}
	return out
}

// underway gives a Receive in another goroutine time to start waiting, which cannot be observed.
func (s *suite) underway() {
	if s.bubble {
		synctest.Wait()
	} else {
		time.Sleep(50 * time.Millisecond)
	}
}

// together runs f in n goroutines and waits for them.
func (s *suite) together(n int, f func(ctx context.Context, i int) error) {
	s.Helper()
	ctx, cancel := context.WithTimeout(s.Context(), 2*patience)
	defer cancel()
	errs := make([]error, n)
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() {
			if errs[i] = f(ctx, i); errs[i] != nil {
				cancel()
			}
		})
	}
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		s.Fatal(err)
	}
}

// aDeath returns a death with every field set. Its reason cannot be written into a header
// unchanged.
func aDeath() *drivers.Death {
	return &drivers.Death{
		Reason:  "max attempts (3) exhausted after failure 3: retry: upstream said\n\t\"503\" – déjà vu",
		Outcome: "retry", Cause: "returned",
		Time:   time.Date(2026, 3, 4, 5, 6, 7, 89_000_000, time.UTC),
		Digest: strings.Repeat("0123456789abcdef", 4), Worker: "worker-7",
	}
}
