package rabbitdriver

import (
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// RabbitMQ 4.3 counts a delivery that reached the consumer timeout only in x-acquired-count, which leaves out the
// current delivery.
func TestAcquiredCountsEarlierDeliveries(t *testing.T) {
	m := amqp.Delivery{Headers: amqp.Table{headerAcquired: int64(1)}, Redelivered: true}
	if d := arrived(t, m, time.Now()); d.Carry.Stalls != 1 || d.Stalled != 1 {
		t.Errorf("second delivery: %+v, stalled %d", d.Carry.Tally, d.Stalled)
	}
}
