package rabbitdriver

import (
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/guesthand/guesthand/drivers"
)

// Producers set header values of every type that AMQP has; a handler reads them all as text.
func TestTextOf(t *testing.T) {
	for want, v := range map[string]any{
		"":                     nil,
		"42":                   int32(42),
		"653247040368672768":   int64(653247040368672768),
		"12.5":                 12.5,
		"true":                 true,
		"12.34":                amqp.Decimal{Scale: 2, Value: 1234},
		"-0.005":               amqp.Decimal{Scale: 3, Value: -5},
		"7":                    amqp.Decimal{Value: 7},
		"text":                 []byte("text"),
		"2025-12-20T03:06:40Z": time.Unix(1766200000, 0),
		`{"a":1}`:              amqp.Table{"a": 1},
	} {
		if got := textOf(v); got != want {
			t.Errorf("%#v: got %q, want %q", v, got, want)
		}
	}
}

// The type of a CloudEvent names the job of a message that has no other.
func TestJobOfCloudEvent(t *testing.T) {
	for _, name := range []string{"cloudEvents_type", "cloudEvents:type"} {
		for want, m := range map[string]amqp.Delivery{"event": {}, "own": {Type: "own"}, "key": {Exchange: "x", RoutingKey: "key"}} {
			got := &token{d: &drivers.Delivery{Headers: drivers.Header{name: {"event"}}}}
			if (&queue{scope: &scope{}}).steer(got, &m); got.d.Job != want {
				t.Errorf("with %s the job is %q, want %q", name, got.d.Job, want)
			}
		}
	}
}
