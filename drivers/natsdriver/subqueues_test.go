package natsdriver_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/natsdriver"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
)

// fromSubqueue waits for a message of subqueue x.
func fromSubqueue(t *testing.T, q drivers.Queue) *drivers.Delivery {
	t.Helper()
	var got map[string][]*drivers.Delivery
	eventually(t, "a message of the subqueue", func() bool {
		var err error
		if got, err = q.(drivers.Subqueues).ReceiveFrom(t.Context(), map[string]int{"x": 1}); err != nil {
			t.Log(err)
		}
		return len(got["x"]) > 0
	})
	return got["x"][0]
}

// A subqueue loses neither a message nor its counts if the consumer expires, or takes the message for finished.
func TestSubqueueOutlivesConsumer(t *testing.T) {
	t.Parallel()
	s := natstest.Start(t)
	q := opened(t, s, natsdriver.Options{}, drivers.QueueOptions{Fair: true})
	_, js := client(t, s)
	send(t, q, drivers.Message{ID: "m", Job: "job", Subqueue: "x"})
	settle(t, q, requeue(fromSubqueue(t, q), drivers.Tally{Failures: 1}))
	if err := js.DeleteConsumer(t.Context(), "guesthand-fair_q", "sub-x"); err != nil {
		t.Fatal(err)
	}
	d := fromSubqueue(t, q)
	settle(t, q, requeue(d, d.Carry.Tally))
	c, err := js.Consumer(t.Context(), "guesthand-fair_q", "sub-x")
	if err != nil {
		t.Fatal(err)
	}
	m, err := c.Next(jetstream.FetchMaxWait(time.Minute))
	if err == nil {
		err = m.DoubleAck(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	if got := fromSubqueue(t, q).Carry.Tally; got != (drivers.Tally{Failures: 1}) {
		t.Errorf("tally %+v, want one failure", got)
	}
}

// In a batch from a new consumer, the one message that has a tally keeps it.
func TestSubqueueBatchKeepsTally(t *testing.T) {
	t.Parallel()
	s := natstest.Start(t)
	q := opened(t, s, natsdriver.Options{}, drivers.QueueOptions{Fair: true})
	_, js := client(t, s)
	const n = 10
	for i := range n {
		send(t, q, drivers.Message{ID: fmt.Sprint(i), Job: "job", Subqueue: "x"})
	}
	settle(t, q, requeue(fromSubqueue(t, q), drivers.Tally{Failures: 1}))
	if err := js.DeleteConsumer(t.Context(), "guesthand-fair_q", "sub-x"); err != nil {
		t.Fatal(err)
	}
	var ds []*drivers.Delivery
	eventually(t, "all messages", func() bool {
		got, err := q.(drivers.Subqueues).ReceiveFrom(t.Context(), map[string]int{"x": n})
		ds = append(ds, got["x"]...)
		return err == nil && len(ds) >= n
	})
	for _, d := range ds {
		if (d.Carry.Failures == 1) != (d.ID == "0") {
			t.Errorf("message %s has the tally %+v", d.ID, d.Carry.Tally)
		}
	}
}

// On a cluster, a subqueue goes on when the leader of its consumer is killed.
func TestSubqueueOnCluster(t *testing.T) {
	t.Parallel()
	c := natstest.StartCluster(t, 3)
	q := openQueue(t, openURL(t, natsdriver.Options{URL: c.URL()}), drivers.QueueOptions{Fair: true, Lease: 5 * time.Second})
	send(t, q, drivers.Message{ID: "few", Job: "job", Subqueue: "y"})
	eventually(t, "fewer messages than asked for", func() bool {
		got, err := q.(drivers.Subqueues).ReceiveFrom(t.Context(), map[string]int{"y": 5})
		return err == nil && len(got["y"]) == 1
	})
	const n = 10
	for i := range n {
		send(t, q, drivers.Message{ID: fmt.Sprint(i), Job: "job", Subqueue: "x"})
	}
	fromSubqueue(t, q) // it is in flight during the kill
	c.Leader(t, "guesthand-fair_q", "sub-x").Kill()
	for seen := map[string]bool{}; len(seen) < n; {
		d := fromSubqueue(t, q)
		seen[d.ID] = true
		eventually(t, "the acknowledgement", func() bool { return q.Settle(t.Context(), []drivers.Settlement{ack(d)})[0] == nil })
	}
}

// The sequence orders messages whatever the clock does, so a copy must keep it. The stream of the subqueues has another one.
func TestOrderIsTheSequence(t *testing.T) {
	t.Parallel()
	q := opened(t, natstest.Start(t), natsdriver.Options{}, drivers.QueueOptions{Fair: true})
	for i, priority := range []string{"normal", "high", "low"} {
		send(t, q, drivers.Message{ID: priority, Job: "job", Headers: drivers.Header{abi.HeaderPriority: {priority}}})
		d, want := receive(t, q, 1)[0], drivers.Order{Number: uint64(i + 1)}
		settle(t, q, drivers.Settlement{Delivery: d, Verdict: drivers.Requeue, Subqueue: "x"})
		copied := fromSubqueue(t, q)
		if d.Order != want || copied.Order != want {
			t.Errorf("the priority %s has the order %v, and %v in a subqueue; want %v", priority, d.Order, copied.Order, want)
		}
		settle(t, q, drivers.Settlement{Delivery: copied, Verdict: drivers.Ack})
	}
	send(t, q, drivers.Message{ID: "direct", Job: "job", Subqueue: "x"})
	if got, want := fromSubqueue(t, q).Order, (drivers.Order{Number: 1<<63 | 4}); got != want {
		t.Errorf("a message that was sent to a subqueue has the order %v, want %v", got, want)
	}
}
