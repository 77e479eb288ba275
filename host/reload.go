package host

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/host/config"
	internal "github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/schedule"
)

// Reload applies the parts of a new configuration that a running host can change. It returns the changed keys:
// applied ones, and ones that need a restart. The errors name handlers that could not be loaded with their new
// settings, and queues whose lease is now too short for a handler.
func (h *Host) Reload(ctx context.Context, c *config.Config) (applied, restart []string, errs []error) {
	old := h.Config()
	applied, restart = config.Diff(old, c)
	now := reloaded(old, c)
	now.Resources = withLogins(old.Resources, c.Resources, restart)
	if slices.Contains(applied, "admin.token") || slices.Contains(applied, "admin.tokens") {
		now.Admin.Token, now.Admin.Tokens = c.Admin.Token, c.Admin.Tokens
	}
	h.resources.Follow(now)
	h.current.Store(now)
	waiting := map[string]bool{"events": now.Events != c.Events, "on_dead": now.OnDead != c.OnDead}
	for name, s := range c.Schedules {
		waiting["schedules."+name] = now.Schedules[name].Queue != s.Queue
	}
	for key, waits := range waiting {
		if i := slices.Index(applied, key); waits && i >= 0 {
			applied, restart = slices.Delete(applied, i, i+1), append(restart, key)
		}
	}
	slices.Sort(restart)
	h.describeQueues(ctx, now)
	errs = h.Features().Reload(ctx)
	handlers := h.plugins.Handlers()
	for _, name := range slices.Sorted(maps.Keys(now.Queues)) {
		if _, err := CheckQueue(now, name, h.worker.QueueInfo(name), handlers); err != nil {
			errs = append(errs, err)
		}
	}
	return applied, restart, errs
}

// withLogins replaces the resources that need no restart.
func withLogins(old, read []config.Resource, restart []string) []config.Resource {
	all := slices.Clone(old)
	for _, r := range read {
		i := slices.IndexFunc(all, func(o config.Resource) bool { return o.Table == r.Table && o.Name == r.Name })
		if i >= 0 && !slices.Contains(restart, r.Table+"."+r.Name) {
			all[i] = r
		}
	}
	return all
}

// reloaded returns the old configuration with the parts of the new one that can change while queues are open.
func reloaded(old, c *config.Config) *config.Config {
	r := *old
	r.Plans = c.Plans
	r.Handlers, r.Limits, r.Log, r.Customer = c.Handlers, c.Limits, c.Log, c.Customer
	// If the new target is a queue that only opens with the next start, keep the old target until then.
	if _, open := old.Queues[c.Events]; open || c.Events == "" {
		r.Events = c.Events
	}
	queue, _, named := strings.Cut(c.OnDead, "/")
	if _, open := old.Queues[queue]; open || !named {
		r.OnDead = c.OnDead
	}
	r.Schedules = map[string]schedule.Schedule{}
	for name, s := range c.Schedules {
		if _, open := old.Queues[s.Queue]; open {
			r.Schedules[name] = s
		} else if was, ok := old.Schedules[name]; ok {
			r.Schedules[name] = was
		}
	}
	r.Drain, r.TrustSidecars, r.Warnings = c.Drain, c.TrustSidecars, c.Warnings
	r.Loaded = c.Loaded
	internal.TakeLive(&r, c)
	r.Ledger.Payloads = c.Ledger.Payloads
	r.Queues = maps.Clone(old.Queues)
	for name, q := range r.Queues {
		if n, ok := c.Queues[name]; ok {
			q.Retry, q.UnknownJob, q.Jobs, q.Serves = n.Retry, n.UnknownJob, n.Jobs, n.Serves
			r.Queues[name] = q
		}
	}
	return &r
}
