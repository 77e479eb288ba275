package sqsdriver_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/sqsdriver"
)

// Listing and replaying need a fixed number of readings, even if the letters come in the worst order.
func TestDeadCommandsTakeFewRequests(t *testing.T) {
	t.Parallel()
	const letters, reading = 200, 200 / 10 // receives
	b := newBench(t, setting{lease: time.Hour})
	queuetest.Bury(t, b.q, letters)
	b.s.Fault(nil)
	entries := queuetest.Entries(t, b.q)
	slices.Reverse(entries)
	queuetest.Replay(t, b.q, entries)
	// Four readings are needed. A busy machine adds one whenever it stalls for a second. One for each call makes 110.
	if n := b.s.Calls("ReceiveMessage"); len(entries) != letters || n > 20*reading {
		t.Errorf("%d receives for %d letters", n, len(entries))
	}
	queuetest.HasCounts(t, b.q, drivers.Counts{Depth: letters})
}

// A redrive policy leaves many letters in one group of a FIFO queue, and SQS shows only the first ten.
func TestLongGroupOfDeadLetters(t *testing.T) {
	t.Parallel()
	var log queuetest.Log
	b := newBench(t, setting{fifo: true, Options: sqsdriver.Options{Logger: log.Logger()}})
	producer := queuetest.Open(t, b.d, drivers.QueueOptions{Name: "producer", SendOnly: true,
		Names: map[string]string{"queue": "guesthand-dead_q.fifo"}})
	for range 15 {
		queuetest.Send(t, producer, drivers.Message{Job: "job", Headers: drivers.Header{sqsdriver.HeaderGroup: {"g"}}})
	}
	for _, want := range []int{10, 5} {
		entries := queuetest.Entries(t, b.q)
		if len(entries) != want || !strings.Contains(log.String(), "ten of each message group") {
			t.Fatalf("%d letters, want %d; logged %s", len(entries), want, log.String())
		}
		queuetest.Replay(t, b.q, entries)
	}
	queuetest.HasCounts(t, b.q, drivers.Counts{Depth: 15})
}
