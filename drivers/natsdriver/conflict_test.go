package natsdriver_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/natsdriver"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
)

// While the leader of a cluster is still storing an earlier write, it refuses others as conflicts. That does not mean
// that another worker has the message.
func TestConflictWithoutAnotherWorker(t *testing.T) {
	t.Parallel()
	// The mapping takes the writes of tallies away from the stream, so that the test can answer them.
	server := natstest.StartWith(t, natstest.Options{Config: `mappings: { "$KV.guesthand-tally_q.>": "tallies.>" }`})
	nc, err := nats.Connect(server.URL, nats.Timeout(queuetest.Patience))
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	_, err = nc.Subscribe("tallies.>", func(m *nats.Msg) {
		answer := `{"error":{"code":400,"err_code":10164,"description":"wrong last sequence"}}`
		if strings.HasSuffix(m.Subject, ".birth") {
			answer = `{"stream":"KV_guesthand-tally_q","seq":1}`
		}
		if err := m.Respond([]byte(answer)); err != nil {
			t.Error(err)
		}
	})
	if err = errors.Join(err, nc.Flush()); err != nil {
		t.Fatal(err)
	}
	d, err := natsdriver.Open(t.Context(), natsdriver.Options{URL: server.URL})
	if err != nil {
		t.Fatal(err)
	}
	defer queuetest.Close(t, d)
	q := queuetest.Open(t, d, drivers.QueueOptions{Name: "q", Create: true})
	queuetest.SendIDs(t, q, "1")
	m := queuetest.Take(t, q, 1)[0]
	errs := q.Settle(t.Context(), []drivers.Settlement{{Delivery: m, Verdict: drivers.Requeue, Carry: m.Carry}})
	if errs[0] == nil || errors.Is(errs[0], drivers.ErrLeaseLost) {
		t.Errorf("the settlement failed with %v, which the host would not repeat", errs[0])
	}
	queuetest.SettleAll(t, q, drivers.Ack, m) // needs no tally; closing would have to write one
}
