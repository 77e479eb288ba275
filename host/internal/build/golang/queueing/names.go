// Package queueing has the common code of the patches for River and asynq. It runs in the guest: a build adds it to the project.
package queueing

import "strings"

// QueueName returns the host's name for a queue of a library, which allows more characters.
func QueueName(name string) string {
	return strings.Map(func(r rune) rune {
		if ('a' <= r && r <= 'z') || ('0' <= r && r <= '9') || r == '_' {
			return r
		}
		return '-'
	}, strings.ToLower(name))
}

// NeedsWorker is the error of a module that is started as another kind of instance.
const NeedsWorker = `a program with River or asynq needs instances = "worker" in its handler's table`
