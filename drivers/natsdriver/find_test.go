package natsdriver_test

import (
	"encoding/binary"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/natsdriver"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
)

// On a stream that others read, a cancelled message is not delivered any more, but stays for the others.
func TestDropOnAForeignStream(t *testing.T) {
	t.Parallel()
	s := natstest.Start(t)
	js := foreign(t, s, jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.>"}})
	q := opened(t, s, natsdriver.Options{}, orders)
	if _, err := js.Publish(t.Context(), "orders.new", []byte("1")); err != nil {
		t.Fatal(err)
	}
	d := receive(t, q, 1)[0]
	again := requeue(d, drivers.Tally{Delays: 1})
	again.Delay = time.Hour
	settle(t, q, again)
	ds, err := q.(drivers.Finder).DropWaiting(t.Context(), "ORDERS:1")
	if err != nil || len(ds) != 1 || ds[0].Carry.Delays != 1 || string(ds[0].Payload) != "1" {
		t.Fatalf("DropWaiting() = %+v, %v, want the message 1 with one delay", ds, err)
	}
	stream, err := js.Stream(t.Context(), "ORDERS")
	if err != nil || stream.CachedInfo().State.Msgs != 1 {
		t.Errorf("the stream: %+v, %v", stream.CachedInfo().State, err)
	}
	consumer, err := stream.Consumer(t.Context(), "guesthand")
	if err != nil || consumer.CachedInfo().NumAckPending != 0 {
		t.Errorf("the consumer still has it: %+v, %v", consumer.CachedInfo(), err)
	}
}

// A message whose id has its time is found even behind more messages than a search reads.
func TestFindBehindABacklog(t *testing.T) {
	s := natstest.Start(t)
	q := opened(t, s, natsdriver.Options{}, drivers.QueueOptions{Create: true})
	const backlog = 10_500 // a search reads 10,000
	for sent := 0; sent < backlog; sent += 500 {
		ms := make([]drivers.Message, 500)
		for i := range ms {
			ms[i] = drivers.Message{ID: fmt.Sprint("m", sent+i), Job: "job"}
		}
		if err := drivers.FirstError(q.Send(t.Context(), ms)); err != nil {
			t.Fatal(err)
		}
	}
	later := time.Now().Add(time.Hour)
	u := uuid.Must(uuid.NewV7()) // the producer's clock is a second ahead, which a search allows for
	binary.BigEndian.PutUint64(u[:8], uint64(time.Now().Add(time.Second).UnixMilli())<<16|uint64(u[6])<<8|uint64(u[7]))
	id := u.String()
	if err := drivers.FirstError(q.Send(t.Context(),
		[]drivers.Message{{ID: id, Job: "job", NotBefore: later},
			{ID: "other", Job: "job", NotBefore: later}})); err != nil {
		t.Fatal(err)
	}
	f := q.(drivers.Finder)
	if ds, err := f.FindWaiting(t.Context(), id); err != nil || len(ds) != 1 || !ds[0].NotBefore.Equal(later) {
		t.Errorf("FindWaiting() = %+v, %v, want one message that is due at %s", ds, err, later)
	}
	if ds, err := f.FindWaiting(t.Context(), "other"); !errors.Is(err, drivers.ErrUnsupported) {
		t.Errorf("one that tells no time: %+v, %v", ds, err)
	}
	if ds, err := q.(drivers.TimedFinder).PromoteEnqueued(t.Context(), "other", later.Add(-time.Hour)); err != nil || len(ds) != 1 {
		t.Errorf("one whose time the caller knows: %+v, %v", ds, err)
	}
}

// A delayed message can be promoted before any host has read its queue.
func TestPromoteBeforeTheFirstHost(t *testing.T) {
	t.Parallel()
	s := natstest.Start(t)
	sender := opened(t, s, natsdriver.Options{}, drivers.QueueOptions{Create: true, SendOnly: true})
	send(t, sender, drivers.Message{ID: "a", Job: "job", NotBefore: time.Now().Add(time.Hour)})
	if ds, err := sender.(drivers.Finder).PromoteWaiting(t.Context(), "a"); err != nil || len(ds) != 1 {
		t.Fatalf("PromoteWaiting() = %+v, %v, want one message", ds, err)
	}
	host := opened(t, s, natsdriver.Options{}, drivers.QueueOptions{Create: true})
	if d := receive(t, host, 1)[0]; d.ID != "a" {
		t.Errorf("received %s", d.ID)
	}
}

// A replayed message is found until it ends, also after a host has put it back.
func TestFindAReplayThatWasPutBack(t *testing.T) {
	t.Parallel()
	q := opened(t, natstest.Start(t), natsdriver.Options{}, drivers.QueueOptions{Create: true})
	queuetest.SendIDs(t, q, "m")
	settle(t, q, drivers.Settlement{Delivery: receive(t, q, 1)[0], Verdict: drivers.Dead,
		Carry: drivers.Carry{Tally: drivers.Tally{Failures: 1}}, Death: &drivers.Death{Reason: "test"}})
	letters, err := q.(drivers.DeadLetters).GetDead(t.Context(), "m")
	if err == nil {
		err = q.(drivers.DeadLetters).ReplayDead(t.Context(), letters[0].Entry)
	}
	if err != nil {
		t.Fatal(err)
	}
	d := receive(t, q, 1)[0]
	settle(t, q, requeue(d, d.Carry.Tally))
	queuetest.Eventually(t, "it is found as ready", func() bool {
		ds, err := q.(drivers.Finder).FindWaiting(t.Context(), "m")
		return err == nil && ds[0].NotBefore.IsZero()
	})
	queuetest.SettleAll(t, q, drivers.Ack, receive(t, q, 1)...)
	queuetest.Eventually(t, "it is gone", func() bool {
		_, err := q.(drivers.Finder).FindWaiting(t.Context(), "m")
		return errors.Is(err, drivers.ErrNotFound)
	})
}
