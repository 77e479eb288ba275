// Package queueing has the code that the patches for River and asynq share. It runs in the guest: a build adds it to the
// project.
package queueing

import "strings"

// QueueName converts the name of a River or asynq queue to the host's form, which allows fewer characters.
func QueueName(name string) string {
	return strings.Map(func(r rune) rune {
		if ('a' <= r && r <= 'z') || ('0' <= r && r <= '9') || r == '_' {
			return r
		}
		return '-'
	}, strings.ToLower(name))
}

// NeedsWorker is the error text of a module that a host starts as another kind of instance than a worker.
const NeedsWorker = `a program with River or asynq needs instances = "worker" in its handler's table`
