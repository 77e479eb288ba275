package host

import (
	"context"
	"slices"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/pipeline/celeryresults"
)

// attachCelery lets the commands of Celery's producers reach the worker, which must have all its queues.
func (h *Host) attachCelery(ctx context.Context, backends *celeryresults.Backends) error {
	for name := range h.Config().Queues {
		q, err := h.ops.Brokers.Queue(ctx, name)
		if err != nil {
			return err
		}
		backends.Attach(celeryresults.Queue{Name: name, Driver: q, Log: h.log,
			Declared: func(setting string) []string { return h.declared(name, setting) },
			CancelIf: func(meant func(*drivers.Delivery) bool) { h.ops.Worker.CancelIf(name, meant) }})
	}
	return nil
}

// declared returns the values that the handlers of a queue have declared for a setting.
func (h *Host) declared(queue, setting string) (values []string) {
	c := h.Config().Queues[queue]
	jobs := c.Handlers()
	if jobs == nil {
		jobs = slices.Sorted(h.plugins.Jobs())
	}
	for _, job := range jobs {
		p, state := h.plugins.Acquire(job)
		if state != plugindir.Ready {
			continue
		}
		if value := p.Declared(setting); value != "" {
			values = append(values, value)
		}
		p.Release()
	}
	return values
}
