package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/internal/shipping"
	"github.com/guesthand/guesthand/host/internal/worker"
)

// This file decides which handlers a limited caller may see. A handler belongs to no queue, but its name, errors and grants
// reveal something about the customers that use it.

// handlerFinder is a Host that knows the handlers of its queues.
type handlerFinder interface {
	HandlersOf(queue string) []string
}

var _ handlerFinder = (*host.Host)(nil)

// ownHandlers returns a function that reports whether the caller may know of a job's handler: it names the job, or the
// handler belongs to one of its whole queues.
func (v view) ownHandlers(ctx context.Context) func(job string) bool {
	c := callerIn(ctx)
	own := map[string]bool{}
	for _, place := range c.places {
		if finder, ok := v.host.(handlerFinder); ok && !strings.Contains(place, "/") {
			for _, job := range finder.HandlersOf(place) {
				own[job] = true
			}
		}
	}
	return func(job string) bool { return (own[job] || c.names(job)) && c.owns(job) }
}

// allowDeploy refuses a change of a handler by a limited caller that does not name the job, because a handler serves all queues.
// The Shipper checks the caller's plans.
func (c caller) allowDeploy(job string) error {
	if c.names(job) {
		return nil
	}
	return c.outsideHandler(job)
}

func (c caller) outsideHandler(job string) error {
	return c.outside(fmt.Sprintf("the handler %.100q", job))
}

// visibleVersions takes out what the caller may not see of a job's versions.
func (c caller) visibleVersions(all shipping.Versions) shipping.Versions {
	// The ids and errors of runs need the role read, and a canary's failed message may come from any queue.
	if all.Canary != nil && all.Canary.Failed > 0 && (!c.has(read) || c.limited()) {
		all.Canary = new(*all.Canary)
		all.Canary.Message = redacted
		all.Canary.Error = redacted
	}
	if !c.limited() {
		return all
	}
	// The errors of the store name brokers and their addresses.
	if all.Incomplete != "" {
		all.Incomplete = hiddenReasons
	}
	all.Hosts = slices.Clone(all.Hosts)
	for i, h := range all.Hosts {
		if h.State == shipping.Loading && h.Why != "" {
			all.Hosts[i].Why = hiddenReasons
		}
	}
	return all
}

// hiddenReasons takes the place of the reasons that a limited caller may not see.
const hiddenReasons = "the reasons need a token without a limit"

// withOwnPauses returns a queue without the pauses of other jobs. A handler's own pause shows in every queue.
func (c caller) withOwnPauses(q host.QueueStatus, ownHandler func(job string) bool) host.QueueStatus {
	q.Pauses = slices.DeleteFunc(slices.Clone(q.Pauses), func(p worker.Pause) bool {
		return p.Job != "" && (!c.covers(q.Queue, p.Job) || (p.ByHandler && !ownHandler(p.Job)))
	})
	return q
}

// withoutReasons replaces the reasons why a host is not ready, because they name queues, handlers and brokers.
func withoutReasons(why []string) []string {
	if len(why) == 0 {
		return why
	}
	return []string{hiddenReasons}
}
