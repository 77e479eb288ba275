// Package queuetest has what the tests of the drivers share to use a queue: steps that fail the test if they do not
// succeed, and tests and benchmarks that several brokers have in common beside the conformance suite.
package queuetest

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

// Patience is the longest wait for something that must happen.
const Patience = time.Minute

// On a busy machine, a test or a server may stand still for a Hiccup. ShortLease and ShortTimeout outlast that. They
// are for tests in which a lease or a timeout must expire at one step, and must not at the others.
const (
	Hiccup       = 2 * time.Second
	ShortTimeout = Hiccup + time.Second
	ShortLease   = 2 * Hiccup
)

// ClockSlack is how much earlier than expected a broker may act. A broker uses the wall clock. While the system
// adjusts that clock, it can run ahead of the monotonic clock that tests use.
const ClockSlack = 50 * time.Millisecond

// Open opens a queue and creates what is missing. Its name is q unless o names another.
func Open(t testing.TB, d drivers.Driver, o drivers.QueueOptions) drivers.Queue {
	t.Helper()
	o.Name, o.Create = cmp.Or(o.Name, "q"), true
	q, err := d.OpenQueue(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	return q
}

// Close closes a driver or a queue, even if the test's own context has ended.
func Close(t testing.TB, c interface{ Close(context.Context) error }) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), Patience)
	defer cancel()
	if err := c.Close(ctx); err != nil {
		t.Errorf("close: %v", err)
	}
}

// Send sends messages. It sets a job if there is none.
func Send(t testing.TB, q drivers.Queue, ms ...drivers.Message) {
	t.Helper()
	ms = slices.Clone(ms)
	for i := range ms {
		ms[i].Job = cmp.Or(ms[i].Job, "job")
	}
	for i, err := range SendResults(t, q, ms...) {
		if err != nil {
			t.Fatalf("send message %d (%s): %v", i, ms[i].ID, err)
		}
	}
}

// SendIDs sends a message for each id, with the id as its payload.
func SendIDs(t testing.TB, q drivers.Queue, ids ...string) {
	t.Helper()
	ms := make([]drivers.Message, len(ids))
	for i, id := range ids {
		ms[i] = drivers.Message{ID: id, Payload: []byte(id)}
	}
	Send(t, q, ms...)
}

// SendResults sends messages that the broker may refuse.
func SendResults(t testing.TB, q drivers.Queue, ms ...drivers.Message) []error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), Patience)
	defer cancel()
	sent := q.Send(ctx, ms)
	if len(sent) != len(ms) {
		t.Fatalf("send of %d messages has %d results", len(ms), len(sent))
	}
	errs := make([]error, len(ms))
	for i, s := range sent {
		errs[i] = s.Err
	}
	return errs
}

// Take receives exactly n messages, so that no request stays open at the broker.
func Take(t testing.TB, q drivers.Queue, n int) []*drivers.Delivery {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), Patience)
	defer cancel()
	var got []*drivers.Delivery
	for len(got) < n {
		ds, err := q.Receive(ctx, n-len(got))
		if err != nil {
			t.Fatalf("receive %d messages: %v after %q", n, err, ids(got))
		}
		if len(ds) == 0 || len(ds) > n-len(got) {
			t.Fatalf("asked for %d messages, got %d", n-len(got), len(ds))
		}
		got = append(got, ds...)
	}
	return got
}

// Nothing fails the test if a message arrives within d.
func Nothing(t testing.TB, q drivers.Queue, d time.Duration) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	got, err := q.Receive(ctx, 10)
	if len(got) > 0 {
		t.Fatalf("received %q, want nothing", ids(got))
	}
	if err == nil || !errors.Is(err, ctx.Err()) {
		t.Fatalf("receive of nothing: %v, want the context's error", err)
	}
}

// NothingUntil receives until a condition is true, and fails the test if a message arrives.
func NothingUntil(t testing.TB, q drivers.Queue, what string, ok func() bool) {
	t.Helper()
	Eventually(t, what, func() bool {
		Nothing(t, q, 300*time.Millisecond)
		return ok()
	})
}

func ids(ds []*drivers.Delivery) []string {
	out := make([]string, len(ds))
	for i, d := range ds {
		out[i] = d.ID
	}
	return out
}

// Settle carries out settlements.
func Settle(t testing.TB, q drivers.Queue, ss ...drivers.Settlement) {
	t.Helper()
	for i, err := range SettleResults(t, q, ss...) {
		if err != nil {
			t.Fatalf("%s of %s: %v", ss[i].Verdict, ss[i].Delivery.ID, err)
		}
	}
}

// SettleAll settles deliveries with the same verdict, and the carry that they came with.
func SettleAll(t testing.TB, q drivers.Queue, v drivers.Verdict, ds ...*drivers.Delivery) {
	t.Helper()
	ss := make([]drivers.Settlement, len(ds))
	for i, d := range ds {
		ss[i] = drivers.Settlement{Delivery: d, Verdict: v, Carry: d.Carry}
		if v == drivers.Dead {
			ss[i].Death = &drivers.Death{Reason: "because", Outcome: "permanent", Cause: "returned"}
		}
	}
	Settle(t, q, ss...)
}

// SettleResults carries out settlements that may fail.
func SettleResults(t testing.TB, q drivers.Queue, ss ...drivers.Settlement) []error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), Patience)
	defer cancel()
	errs := q.Settle(ctx, ss)
	if len(errs) != len(ss) {
		t.Fatalf("%d settlements have %d results", len(ss), len(errs))
	}
	return errs
}

// HasCounts compares the queue's counts, except for the age of the oldest message.
func HasCounts(t testing.TB, q drivers.Queue, want drivers.Counts) {
	t.Helper()
	got, err := q.Counts(t.Context())
	got.Oldest = time.Time{}
	if err != nil || got != want {
		t.Errorf("counts %+v, %v, want %+v", got, err, want)
	}
}

// HasDepth waits until the queue has that many unfinished messages. A broker's figures may lag behind.
func HasDepth(t testing.TB, q drivers.Queue, n int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), Patience)
	defer cancel()
	for {
		c, err := q.Counts(ctx)
		if err == nil && c.Depth == n {
			return
		}
		if ctx.Err() != nil {
			t.Fatalf("counts %+v, %v, want depth %d", c, err, n)
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// Eventually waits until a condition is true.
func Eventually(t testing.TB, what string, ok func() bool) {
	t.Helper()
	Until(t, func() error {
		if !ok() {
			return errors.New(what)
		}
		return nil
	})
}

// Until calls try until it returns nil. After Patience it fails the test with the last error. The longer it has
// waited, the less often it tries, which leaves the processors to the broker.
func Until(t testing.TB, try func() error) {
	t.Helper()
	for began := time.Now(); ; time.Sleep(max(10*time.Millisecond, min(time.Since(began)/20, 100*time.Millisecond))) {
		err := try()
		if err == nil {
			return
		}
		if time.Since(began) > Patience {
			t.Fatalf("not within %s: %v", Patience, err)
		}
	}
}
