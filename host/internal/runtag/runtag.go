// Package runtag has the fields of some types in public packages, such as engine, that only the host uses. Those packages may
// get no new exported name.
package runtag

import "github.com/guesthand/guesthand/drivers"

// Input is the host's part of an engine.Input.
type Input struct {
	// QueueARN is the drivers.Info.ARN of the queue.
	QueueARN string
}

// Result is the host's part of an engine.Result.
type Result struct {
	// Wrote reports that the run may have changed something outside, as with a request, a statement or a stored value.
	Wrote bool
}

// Owner is the host's part of an engine.Config and of a plugindir.Assignment.
type Owner struct {
	// Customer is "" unless the handler belongs to a plan.
	Customer string
}

// Limit is the host's part of a limit.Limit.
type Limit struct {
	// Pool, unless it is "", takes the place of the job in the names of groups, so several jobs can share them. It has no spaces.
	Pool string
}

// Events is the host's part of an events.Options.
type Events struct {
	// Customer returns the customer of a message in a queue, or "". It may be nil.
	Customer func(queue string, d *drivers.Delivery) string
}

// Tag gives the fields of T to the struct that embeds it. Tag has no exported field or method, so embedding it under an
// unexported alias adds no name to a public type.
type Tag[T any] struct{ fields T }

// New returns a Tag with the given fields.
func New[T any](fields T) Tag[T] { return Tag[T]{fields} }

func (t *Tag[T]) open() *T { return &t.fields }

// Of returns the fields in the Tag of a struct, for reading and writing.
func Of[T any](tagged interface{ open() *T }) *T { return tagged.open() }
