package sqsdriver_test

import (
	"slices"
	"strconv"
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

// longGroup puts 25 letters of one message group into a FIFO dead queue, as a redrive policy does.
func longGroup(t *testing.T, deadQueue string, log *queuetest.Log) (q drivers.Queue, ids []string) {
	b := newBench(t, setting{Options: sqsdriver.Options{Logger: log.Logger()}})
	q = queuetest.Open(t, b.d, drivers.QueueOptions{Name: "f", Lease: time.Hour,
		Names: map[string]string{"queue": "f.fifo", "dead_queue": deadQueue}})
	producer := queuetest.Open(t, b.d, drivers.QueueOptions{Name: "producer", SendOnly: true,
		Names: map[string]string{"queue": deadQueue}})
	for i := range 25 {
		ids = append(ids, strconv.Itoa(i))
		queuetest.Send(t, producer, drivers.Message{ID: ids[i], Payload: []byte(ids[i]),
			Headers: drivers.Header{sqsdriver.HeaderGroup: {"g"}}})
	}
	return q, ids
}

// replayedInOrder checks that the letters of longGroup are in their queue, in their group and order.
func replayedInOrder(t *testing.T, q drivers.Queue, ids []string) {
	t.Helper()
	queuetest.HasCounts(t, q, drivers.Counts{Depth: len(ids)})
	for _, id := range ids {
		d := queuetest.Take(t, q, 1)[0]
		if group, _ := d.Headers.Get(sqsdriver.HeaderGroup); d.ID != id || string(d.Payload) != id || group != "g" {
			t.Fatalf("received %s with the payload %q in group %q, want %s", d.ID, d.Payload, group, id)
		}
		queuetest.Settle(t, q, ack(d))
	}
}

// SQS shows only ten letters of a group at a time. A list has them all, and their entries do not change.
func TestLongGroupOfDeadLetters(t *testing.T) {
	t.Parallel()
	q, ids := longGroup(t, "guesthand-dead_f.fifo", &queuetest.Log{})
	entries := queuetest.Entries(t, q)
	if again := queuetest.Entries(t, q); len(entries) != len(ids) || !slices.Equal(entries, again) {
		t.Fatalf("listed %q, then %q", entries, again)
	}
	queuetest.Replay(t, q, entries)
	replayedInOrder(t, q, ids)
}

// A dead queue of the user's own is not changed by a list. The log says that there are more letters.
func TestLongGroupInForeignDeadQueue(t *testing.T) {
	t.Parallel()
	var log queuetest.Log
	q, ids := longGroup(t, "theirs.fifo", &log)
	for _, want := range []int{10, 10, 5} {
		entries := queuetest.Entries(t, q)
		if len(entries) != want || !strings.Contains(log.String(), "only a part") {
			t.Fatalf("%d letters, want %d; logged %s", len(entries), want, log.String())
		}
		queuetest.Replay(t, q, entries)
	}
	replayedInOrder(t, q, ids)
}
