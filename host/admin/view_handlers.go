package admin

import (
	"context"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/host"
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
		queue, job, named := strings.Cut(place, "/")
		if named {
			own[job] = true
		} else if finder, ok := v.host.(handlerFinder); ok {
			for _, job := range finder.HandlersOf(queue) {
				own[job] = true
			}
		}
	}
	return func(job string) bool { return !c.limited() || own[job] }
}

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
	return []string{"the reasons need a token without a limit"}
}
