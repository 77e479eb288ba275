package sqsdriver_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/sqsdriver"
)

// A host with many free slots gets only the first message of each group. The others wait for it, also while it is
// retried, and that costs them nothing: not even a receive, which the redrive policy would count.
func TestGroupRunsOneAtATime(t *testing.T) {
	t.Parallel()
	b := newBench(t, setting{fifo: true, lease: time.Hour})
	for _, id := range []string{"a1", "a2", "a3", "b1", "b2"} {
		b.send(drivers.Message{ID: id, Job: "job", Headers: drivers.Header{sqsdriver.HeaderGroup: {id[:1]}}})
	}
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	running := map[string]*drivers.Delivery{}
	expect := func(want ...string) {
		t.Helper()
		var got []string
		for len(got) < len(want) {
			ds, err := b.q.Receive(ctx, 10)
			if err != nil {
				t.Fatalf("received %q, want %q: %v", got, want, err)
			}
			for _, d := range ds {
				got, running[d.ID] = append(got, d.ID), d
			}
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Fatalf("received %q, want %q", got, want)
		}
	}
	expect("a1", "b1")
	b.mustSettle(requeued(running["a1"], drivers.Carry{Tally: drivers.Tally{Failures: 1}}))
	expect("a1")
	for _, step := range [][2]string{{"b1", "b2"}, {"a1", "a2"}, {"a2", "a3"}} {
		b.mustSettle(ack(running[step[0]]))
		expect(step[1])
		if d := running[step[1]]; d.Carry.Tally != (drivers.Tally{}) || d.Redelivered {
			t.Errorf("%s came with %+v, redelivered %t", d.ID, d.Carry.Tally, d.Redelivered)
		}
	}
}
