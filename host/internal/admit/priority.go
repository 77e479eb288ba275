package admit

import (
	"slices"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/config"
)

// WithPriorities returns the messages for a queue, each with its job's priority unless it has its own. It does not change ms.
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
			ms, copied = slices.Clone(ms), true
		}
		ms[i].Priority = priority
	}
	return ms
}
