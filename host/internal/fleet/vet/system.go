package vet

import (
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// TightLimit describes the system's limit on this process that would leave slots of the queues unused, or returns "". It
// assumes handlers with the default of memory.
func TightLimit(c *config.Config) string {
	slots := 0
	for _, q := range c.Queues {
		slots += q.Concurrency
	}
	return engine.TightLimit(c.Memory, c.Limits.Default.Memory, slots)
}
