package host

import (
	"context"
	"maps"
	"slices"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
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

// describeQueues tells the brokers what clients need to know if they send without a host. The host works without that, so
// a failure is only logged.
func (h *Host) describeQueues(ctx context.Context, c *config.Config) {
	for name, qc := range c.Queues {
		q, err := h.ops.Brokers.Queue(ctx, name)
		if d, ok := q.(drivers.Describer); ok {
			err = d.Describe(ctx, prioritiesOf(c, qc))
		}
		if err != nil {
			h.log.Warn("send_tx may not work as configured", logkey.Queue, name, logkey.Error, err)
		}
	}
}

// prioritiesOf returns the priorities of the jobs that messages of a queue can name. "" stands for every job.
func prioritiesOf(c *config.Config, q config.Queue) map[string]string {
	jobs := []string{""}
	if q.Handler == "" {
		jobs = slices.AppendSeq(slices.Collect(maps.Keys(c.Handlers)), maps.Keys(q.Jobs))
	}
	priorities := map[string]string{}
	for _, job := range jobs {
		if priority := c.Handlers[q.Route(job)].Priority; priority != "" {
			priorities[job] = priority
		}
	}
	return priorities
}
