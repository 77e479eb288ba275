package host

import (
	"context"
	"maps"
	"slices"

	"github.com/guesthand/guesthand/host/config"
	internal "github.com/guesthand/guesthand/host/internal/config"
)

// Reload applies the parts of a new configuration that a running host can change. It returns the changed keys:
// applied ones, and ones that need a restart. The errors name handlers that could not be loaded with their new
// settings, and queues whose lease is now too short for a handler.
func (h *Host) Reload(ctx context.Context, c *config.Config) (applied, restart []string, errs []error) {
	now, applied, restart := internal.Reloaded(h.Config(), c)
	h.status.Resources.Follow(now)
	h.ops.Brokers.Follow(now)
	h.current.Store(now)
	h.describeQueues(ctx, now)
	errs = h.Features().Reload(ctx)
	handlers := h.plugins.Handlers()
	for _, name := range slices.Sorted(maps.Keys(now.Queues)) {
		if _, err := CheckQueue(now, name, h.ops.Worker.QueueInfo(name), handlers); err != nil {
			errs = append(errs, err)
		}
	}
	return applied, restart, errs
}
