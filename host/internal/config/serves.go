package config

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/drivers"
)

// This file has the jobs that a queue serves, and the keys that name one of them.

// unservedError is a drivers.ErrInvalid for which the broker is not to blame. It names no other job, because a limited
// token may get it.
type unservedError struct{ queue, job string }

func (unservedError) Unwrap() error { return drivers.ErrInvalid }

func (e unservedError) Error() string {
	return fmt.Sprintf("queue %s does not serve the job %.100q; use another queue, or add the job to serves under [queues.%[1]s]",
		e.queue, e.job)
}

// CheckJob returns an error that wraps drivers.ErrInvalid if the queue does not serve the job that a message names.
func (q *Queue) CheckJob(job string) error {
	if len(q.Serves) == 0 || slices.Contains(q.Serves, q.Route(job)) {
		return nil
	}
	return unservedError{q.Name, job}
}

// Handlers returns the jobs whose handlers can run for the queue, or nil if a message can name any handler.
func (q *Queue) Handlers() []string {
	if q.Handler != "" {
		return []string{q.Handler}
	}
	return q.Serves
}

// mayRun reports whether a job's handler can run for the queue.
func (q *Queue) mayRun(job string) bool {
	return q.Handlers() == nil || slices.Contains(q.Handlers(), job)
}

// checkServes reports the keys of a queue that contradict its list of jobs.
func checkServes(n Node, q *Queue) {
	if len(q.Serves) > 0 && q.Handler != "" {
		n.Key("serves").Fail("does not work with handler, which takes every message; remove one of them")
		return
	}
	for _, name := range slices.Sorted(maps.Keys(q.Jobs)) {
		if q.CheckJob(name) != nil {
			n.Key("jobs").Fail("gives %q to the job %s, which serves does not list; add it there", name, q.Jobs[name])
		}
	}
}

// ReferToJob reports at n that a queue does not serve a job.
func ReferToJob(n Node, c *Config, queue, job string) {
	q := c.Queues[queue]
	if err := q.CheckJob(job); err != nil {
		n.Fail("%v", err)
	}
}

// sendProblem returns what is wrong with an entry of a sidecar's send, or "".
func (c *Config) sendProblem(place string) string {
	queue, job, named := strings.Cut(place, "/")
	q, ok := c.Queues[queue]
	if !ok {
		return "there is no [queues." + queue + "] in the configuration"
	}
	if err := q.CheckJob(job); named && err != nil {
		return err.Error()
	}
	return ""
}
