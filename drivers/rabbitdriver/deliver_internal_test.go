package rabbitdriver

import (
	"log/slog"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/guesthand/guesthand/drivers"
)

// arrived delivers a message that came at that time.
func arrived(t *testing.T, m amqp.Delivery, at time.Time) *drivers.Delivery {
	t.Helper()
	q := &queue{scope: &scope{o: drivers.QueueOptions{Lease: time.Minute}, log: slog.New(slog.DiscardHandler)}}
	ds, _ := q.deliver(&intake{q: q}, []arrival{{m: m, at: at}})
	if len(ds) != 1 {
		t.Fatalf("%d deliveries", len(ds))
	}
	return ds[0]
}

// A message can wait in the driver for longer than a lease, while the broker accepts no messages. Its lease begins when
// the host gets it. Otherwise the driver would put it back at once, with a stall.
func TestLeaseBeginsAtDelivery(t *testing.T) {
	d := arrived(t, amqp.Delivery{}, time.Now().Add(-time.Hour))
	if left := time.Until(time.Unix(0, d.Token.(*token).until.Load())); left <= 0 || time.Since(d.Received) > time.Minute {
		t.Errorf("received at %s, and the lease has %s left", d.Received, left)
	}
}

// Shovels copy the headers in which quorum queues count deliveries. The counts of another queue are no stalls in ours.
func TestDeliveriesElsewhereAreNoStalls(t *testing.T) {
	h := amqp.Table{headerDeliveries: int64(7), headerAcquired: int64(7)}
	if d := arrived(t, amqp.Delivery{Headers: h}, time.Now()); d.Carry.Stalls != 0 || d.Stalled != 0 || d.Held {
		t.Errorf("first delivery: %+v, stalled %d, held %t", d.Carry.Tally, d.Stalled, d.Held)
	}
	if d := arrived(t, amqp.Delivery{Headers: h, Redelivered: true}, time.Now()); d.Carry.Stalls != 7 || d.Stalled != 1 {
		t.Errorf("later delivery: %+v, stalled %d", d.Carry.Tally, d.Stalled)
	}
}
