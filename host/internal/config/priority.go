package config

import (
	"maps"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/abi"
)

// checkPriorities refuses a job's priority if a queue that names the job cannot have one, or if no queue can.
func (c *Config) checkPriorities(root Node) {
	var able []string
	for _, kind := range root.kinds {
		if kind.Priorities {
			able = append(able, kind.Name)
		}
	}
	slices.Sort(able)
	lacking := slices.DeleteFunc(slices.Sorted(maps.Keys(c.Queues)), func(name string) bool {
		kind := c.Brokers[c.Queues[name].Broker].Kind
		return kind == nil || kind.Priorities
	})
	for job, h := range c.Handlers {
		if h.Priority == "" || h.Priority == abi.PriorityNormal {
			continue
		}
		for _, name := range lacking {
			q := c.Queues[name]
			named := slices.Contains(q.Handlers(), job) || slices.Contains(slices.Collect(maps.Values(q.Jobs)), job)
			if named || len(lacking) == len(c.Queues) {
				root.Key("handlers", job, "priority").Fail("queue %s (%s) has no priorities; remove priority and give the job "+
					"a queue of its own, or use one of these drivers: %s", name, c.Brokers[q.Broker].Driver, strings.Join(able, ", "))
				break
			}
		}
	}
}
