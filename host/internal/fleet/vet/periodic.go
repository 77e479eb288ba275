package vet

import (
	"maps"
	"slices"

	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/sandbox/declared"
)

// Unscheduled returns the periodic jobs of a handler's program that nothing starts. Each periodic job needs a schedule of its own:
// one with its name, or else one for its job.
func Unscheduled(c *config.Config, h *config.Handler, p declared.Program) declared.Program {
	if slices.Contains(h.ScheduledElsewhere, "*") {
		return nil
	}
	unused := maps.Clone(c.Schedules)
	left := slices.DeleteFunc(p.Of(declared.Periodic), func(d declared.Declaration) bool {
		_, named := unused[d.ScheduleName()]
		delete(unused, d.ScheduleName())
		return named || slices.Contains(h.ScheduledElsewhere, d.Name)
	})
	return slices.DeleteFunc(left, func(d declared.Declaration) bool {
		_, queueExists := c.Queues[d.Queue]
		for _, name := range slices.Sorted(maps.Keys(unused)) {
			if s := unused[name]; s.Job == d.Job && (s.Queue == d.Queue || !queueExists) {
				delete(unused, name)
				return true
			}
		}
		return false
	})
}
