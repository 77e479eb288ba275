package natsdriver

import (
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
)

// Two hosts can drop the same message, for example during an erasure.
func TestDeleteAMessageTwice(t *testing.T) {
	t.Parallel()
	d, err := Open(t.Context(), Options{URL: natstest.Start(t).URL})
	if err != nil {
		t.Fatal(err)
	}
	defer queuetest.Close(t, d)
	for name, denied := range map[string]bool{"open": false, "denied": true} {
		_, err := d.js.CreateStream(t.Context(), jetstream.StreamConfig{Name: name, DenyDelete: denied})
		for i := 0; i < 3 && err == nil; i++ {
			_, err = d.js.Publish(t.Context(), name, nil)
		}
		if err != nil {
			t.Fatal(err)
		}
		for _, seq := range []uint64{2, 2, 1, 1} {
			if err := d.deleteMessage(t.Context(), name, seq); (err != nil) != denied {
				t.Errorf("deleteMessage(%s, %d) = %v", name, seq, err)
			}
		}
	}
}

// patientConsumer waits for a full batch for longer than a test may take.
type patientConsumer struct{ jetstream.Consumer }

func (c patientConsumer) Fetch(batch int, _ ...jetstream.FetchOpt) (jetstream.MessageBatch, error) {
	return c.Consumer.Fetch(batch, jetstream.FetchMaxWait(queuetest.Patience))
}

// A retried message can end while Counts scans the tallies. To wait for its tally would make status report a timeout.
func TestScanDoesNotWaitForADeletedMessage(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	d, err := Open(ctx, Options{URL: natstest.Start(t).URL})
	must(d, err)
	defer queuetest.Close(t, d)
	must(d.js.CreateStream(ctx, jetstream.StreamConfig{Name: "s"}))
	for range 3 {
		must(d.js.Publish(ctx, "s", nil))
	}
	c, err := d.js.CreateConsumer(ctx, "s", jetstream.ConsumerConfig{AckPolicy: jetstream.AckNonePolicy, InactiveThreshold: queuetest.Patience})
	must(c, err)
	must(nil, d.deleteMessage(ctx, "s", 3))
	if isExhausted(ctx, c, 0) {
		t.Error("the consumer is exhausted before it has sent its messages")
	}
	visit := func(jetstream.Msg, *jetstream.MsgMetadata) bool { return true }
	for before, batch := range []int{1, 2} {
		if n, more, err := scanOnce(ctx, patientConsumer{c}, before, batch, visit); n != 1 || more != (batch == 1) || err != nil {
			t.Errorf("a batch of %d has %d messages, more: %t, %v; want 1, and more only after the first batch", batch, n, more, err)
		}
	}
	if isExhausted(ctx, c, 1) {
		t.Error("the consumer is exhausted although a message is on its way")
	}
}
