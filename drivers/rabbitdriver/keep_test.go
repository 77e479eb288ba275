package rabbitdriver_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/rabbitdriver"
)

// dead.keep may have more milliseconds than fit into 32 bits. Beyond the broker's own limit there is a warning.
func TestLongKeep(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	n := plain.get(t)
	for name, c := range map[string]struct{ keep, want time.Duration }{
		"90d": {90 * day, 90 * day}, "20y": {7300 * day, 3650 * day},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			q := openQueue(t, opened(t, n.URL, rabbitdriver.Options{}), drivers.QueueOptions{DeadKeep: c.keep})
			warned := slices.ContainsFunc(q.Info().Findings, func(f drivers.Finding) bool {
				return f.Warning && strings.Contains(f.Text, "dead.keep")
			})
			if warned != (c.keep != c.want) {
				t.Errorf("findings %+v", q.Info().Findings)
			}
			// The broker compares the time to live before the other arguments, and names the first that differs.
			_, err := channel(t, n.URL).QueueDeclare("guesthand.dead."+queueName(t), true, false, false, false,
				amqp.Table{"x-queue-type": "quorum", "x-message-ttl": c.want.Milliseconds()})
			if err != nil && strings.Contains(err.Error(), "x-message-ttl") {
				t.Error(err)
			}
			queuetest.Bury(t, q, 1)
			if got := queuetest.Entries(t, q); len(got) != 1 {
				t.Errorf("entries %q", got)
			}
		})
	}
}
