// Package vet finds settings that are valid, but cannot work with a broker or are unsafe on this machine.
package vet

import (
	"fmt"
	"maps"
	"slices"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
)

// Queue compares the broker's own limits for a queue with the policies and timeouts of its handlers, by job.
func Queue(c *config.Config, queue string, info drivers.Info, handlers map[string]config.Handler) (warnings []string, err error) {
	if q := c.Queues[queue]; q.Handlers() != nil {
		own := map[string]config.Handler{}
		for _, job := range q.Handlers() {
			own[job] = handlers[job]
		}
		handlers = own
	}
	if len(handlers) == 0 {
		handlers = map[string]config.Handler{"": c.Limits.Default}
	}
	var attempts, stalls int
	var slowest config.Handler
	unlimited := false
	for _, job := range slices.Sorted(maps.Keys(handlers)) {
		h := handlers[job]
		p := c.Policy(queue, h)
		attempts, stalls = max(attempts, p.MaxAttempts), max(stalls, p.MaxStalls)
		unlimited = unlimited || p.MaxAttempts == 0
		if h.Timeout > slowest.Timeout {
			slowest = h
		}
	}
	if w := deliveryWarning(info.DeliveryLimit, attempts, stalls, unlimited); w != "" {
		warnings = append(warnings, w)
	}
	warnings = append(warnings, Sizes(c, queue, info.MaxPayload)...)
	if !info.Caps.Renewable && info.Lease-worker.MinLeaseMargin < slowest.Timeout {
		text := fmt.Sprintf("this broker cannot extend a lease, so it must be at least timeout + %s: "+
			"the lease is %s and handler %q may run %s; set lease = %q or lower the timeout",
			config.FormatDuration(worker.MinLeaseMargin), config.FormatDuration(info.Lease), slowest.Job,
			config.FormatDuration(slowest.Timeout), config.FormatDuration(slowest.Timeout+worker.MinLeaseMargin))
		return warnings, &config.Error{Issues: []config.Issue{{File: c.File, Key: "queues." + queue + ".lease", Text: text}}}
	}
	return warnings, nil
}

// Sizes warns of webhooks that take larger bodies than the broker of a queue does. maximum is 0 if that is not known.
func Sizes(c *config.Config, queue string, maximum int) (warnings []string) {
	for _, s := range config.Senders(c) {
		if s.Queue == queue && maximum > 0 && s.MaxSize > int64(maximum) {
			warnings = append(warnings, fmt.Sprintf("[%s] takes bodies of %s, but the broker takes only %d bytes, so larger events are refused; "+
				`use a broker that takes more, or accept that with max_size = "%dKiB"`, s.Section, config.FormatSize(uint64(s.MaxSize)), maximum, maximum>>10))
		}
	}
	return warnings
}

// deliveryWarning returns a warning if the broker's own limit on deliveries is too low, else "".
func deliveryWarning(l drivers.DeliveryLimit, attempts, stalls int, unlimited bool) string {
	// After the last allowed stall there is one more delivery: the host then dead-letters the message.
	need := stalls + 1
	if !l.PerCopy {
		need = max(need, attempts)
	}
	if l.Deliveries == 0 || l.Deliveries >= need && (l.PerCopy || !unlimited) {
		return ""
	}
	policy := fmt.Sprintf("%d attempts", attempts)
	if unlimited {
		policy = "unlimited attempts"
	}
	text := fmt.Sprintf("%s is %d, and the policy allows %s and %d stalls", l.Setting, l.Deliveries, policy, stalls)
	if l.PerCopy {
		return fmt.Sprintf("%s: the broker removes a message after %d workers died on it, before the host can dead-letter it; "+
			"raise the limit to at least %d, or lower max_stalls to %d", text, l.Deliveries, need, max(l.Deliveries-1, 0))
	}
	if unlimited {
		return fmt.Sprintf("%s: the broker removes a message after %d deliveries, regardless of the policy; "+
			"switch the limit off, or set max_attempts", text, l.Deliveries)
	}
	return fmt.Sprintf("%s: the broker removes a message after %d deliveries, including delays and stalls; "+
		"raise the limit to at least %d, or lower max_attempts and max_stalls", text, l.Deliveries, need)
}
