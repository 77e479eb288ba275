package rabbitdriver

import (
	"log/slog"
	"maps"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
)

// A producer's header must not block a message's dead letter, even if its name begins like the host's.
func TestShrinkRemovesProducersPrefixedHeader(t *testing.T) {
	want := amqp.Table{"guesthand-job": "job", "Guesthand-Death-Reason": "test", "small": "1"}
	h := maps.Clone(want)
	h["Guesthand-Tenant"] = strings.Repeat("x", headerRoom)
	(&deadLetters{scope: &scope{log: slog.New(slog.DiscardHandler)}}).shrink(h, "m")
	if !maps.Equal(h, want) {
		t.Errorf("%d headers of %d bytes are left, want %v", len(h), sizeOf(h), want)
	}
}
