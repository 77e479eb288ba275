package admit

import (
	"slices"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config"
)

// WithPriorities returns the messages to send to a queue. Each message without a priority of its own gets the priority
// that is configured for its job. WithPriorities does not change ms.
func WithPriorities(c *config.Config, queue string, ms []drivers.Message) []drivers.Message {
	q := c.Queues[queue]
	if kind := c.Brokers[q.Broker].Kind; kind == nil || !kind.Priorities {
		return ms
	}
	copied := false
	for i, m := range ms {
		priority := c.Handlers[q.Route(m.Job)].Priority
		if priority == "" || m.Priority != "" {
			continue
		}
		if _, own := m.Headers.Get(abi.HeaderPriority); own {
			continue
		}
		if !copied {
			ms = slices.Clone(ms)
			copied = true
		}
		ms[i].Priority = priority
	}
	return ms
}
