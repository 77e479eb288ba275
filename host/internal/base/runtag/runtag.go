// Package runtag has the fields of some types in public packages, such as engine, that only the host uses. Those packages may
// get no new exported name.
package runtag

import (
	"context"
	"io"
	"iter"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/firstuse"
)

// Host is for tests that run several hosts in one synctest bubble. The host passes it on from its Options to plugindir.Options.
type Host struct {
	// Name replaces host.WorkerName.
	Name string
	// Polled turns file events off, because their reader would stop the clock of a bubble.
	Polled bool
}

// Input is the host's part of an engine.Input.
type Input struct {
	// QueueARN is the drivers.Info.ARN of the queue.
	QueueARN string
	// Subject is the attribute subject, or "" if that is the job.
	Subject string
}

// Result is the host's part of an engine.Result.
type Result struct {
	// Wrote reports that the run may have changed something outside, as with a request, a statement or a stored value.
	Wrote bool
}

// Config is the host's part of an engine.Config.
type Config struct {
	// Customer is "" unless the handler belongs to a plan.
	Customer string
	// Digest is the SHA-256 of Module in hex, or "". The engine trusts it if it is given that very slice, and finds compiled code by it.
	// A program may put its own function between the two, which changes the module.
	Digest string
	Module []byte
	// Earlier is true for a version that only finishes durable messages.
	Earlier bool
	// Images keeps the result of the module's start. It may be nil.
	Images Images
	// PreparePackages is the handler's setting of that name.
	PreparePackages []string
	// StartLog, if it is set, gets the log of Module.Start, which then does not go to the host's log.
	StartLog *StartLog
}

// Module is the host's part of an engine.Module. R is engine.Record. Both functions return nil if there is little first use, and
// file is the module's name in the remedy.
type Module[R any] struct {
	// WatchedFirstUse returns what the stacks of the module's first runs have shown.
	WatchedFirstUse func(file string) *firstuse.Finding
	// FirstUseOf replays a successful run that had Input.Sample set. If that fails, it returns WatchedFirstUse.
	FirstUseOf func(ctx context.Context, record *R, took time.Duration, file string) *firstuse.Finding
}

// StartLog takes the log of a start, also of one that fails.
type StartLog struct {
	Size int    // how many bytes to keep
	Text string // like engine.Result.KeptLog
}

// Status is the host's part of a plugindir.Status.
type Status struct {
	// OwnFault reports that the module itself causes the error, and not the host or its configuration.
	OwnFault bool
}

// Directory is the host's part of a plugindir.Directory.
type Directory struct {
	// Ready yields each job whose state is ready, with its digest. It holds the directory's lock meanwhile.
	Ready iter.Seq2[string, string]
}

// Images has one image for each job. about stands for everything that the image depends on.
type Images interface {
	// Get calls read if the job may have such an image, and reports whether read has succeeded. The reader returns only
	// bytes that Put has written, in their order, but it may fail before their end.
	Get(job string, about []byte, read func(io.Reader) error) bool
	// Put replaces the job's image by the size bytes from write, if there is room for them.
	Put(job, customer string, about []byte, size int64, write func(io.Writer) error)
}

// Assignment is the host's part of a plugindir.Assignment.
type Assignment struct {
	// Customer is "" unless the handler belongs to a plan.
	Customer string
	// DigestIsProved is true if the assignment's Read returns only a module that has its Digest.
	DigestIsProved bool
	// OnCheck is called before OnLoad, with a description of a start that has succeeded. It may be nil.
	OnCheck func(check string)
	// Check returns such a description from another host, or "" if this host must start the version itself. It may be nil.
	Check func(context.Context) string
}

// Limit is the host's part of a limit.Limit.
type Limit struct {
	// Pool, unless it is "", takes the place of the job in the names of groups, so several jobs can share them. It has no spaces.
	Pool string
}

// Limiter is the host's part of a limit.Limiter. L is limit.Limit.
type Limiter[L any] struct {
	// Carry makes the budgets among to at least as spent as those among from. Calling it again changes nothing.
	Carry func(ctx context.Context, job string, from, to []L) error
}

// Events is the host's part of an events.Options.
type Events struct {
	// Customer returns the customer of a message in a queue, or "". It may be nil.
	Customer func(queue string, d *drivers.Delivery) string
	// Hold counts the bytes that wait to be sent against the host's memory for messages. It may be nil.
	Hold Hold
}

// Records is the host's part of a records.Store.
type Records struct {
	// Hold counts the bytes that wait for the disk. It may be nil, and must be set before the first run is added.
	Hold Hold
}

// Hold counts bytes against the host's memory for messages, so that the host receives less. A negative number gives them back.
type Hold func(bytes int64)

// Count calls h, unless that is nil.
func (h Hold) Count(bytes int64) {
	if h != nil {
		h(bytes)
	}
}

// Tag gives the fields of T to the struct that embeds it. Tag has no exported field or method, so embedding it under an
// unexported alias adds no name to a public type.
type Tag[T any] struct{ fields T }

// New returns a Tag with the given fields.
func New[T any](fields T) Tag[T] { return Tag[T]{fields} }

func (t *Tag[T]) open() *T { return &t.fields }

// Of returns the fields in the Tag of a struct, for reading and writing.
func Of[T any](tagged interface{ open() *T }) *T { return tagged.open() }
