package vet

import (
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// TightLimit describes the system's limit on this process that would leave slots of the queues unused, or returns "". It
// assumes the handler with the most memory in the configuration.
func TightLimit(c *config.Config) string {
	slots := 0
	for _, q := range c.Queues {
		slots += q.Concurrency
	}
	each := c.Limits.Default.Memory
	for _, h := range c.Handlers {
		each = max(each, h.Memory)
	}
	return engine.TightLimit(c.Memory, each, slots)
}
