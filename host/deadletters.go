package host

import (
	"context"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/causes"
	"github.com/guesthand/guesthand/host/internal/fleet/dead"
)

type (
	// Selection names dead letters of a queue. It has either Entries or any of the filters. With neither, it selects all.
	Selection = dead.Selection
	// Verb says what a batch does with dead letters.
	Verb = dead.Verb
	// Batch is a replay or drop of many dead letters. Its fields are those of /v1/batches in docs/reference/api.md.
	Batch = dead.Batch
	// BatchState says how far a batch is.
	BatchState = dead.BatchState
)

// The verbs.
const (
	Replay = dead.Replay
	Drop   = dead.Drop
)

// The states of a batch.
const (
	BatchWaits   = dead.BatchWaits // it has not begun, so that it can be undone
	BatchRuns    = dead.BatchRuns
	BatchEnded   = dead.BatchEnded
	BatchStopped = dead.BatchStopped // by a person, by an error, or because the host stopped
)

// ReadDead calls f for each dead letter after an entry, oldest first, as long as f returns true.
func ReadDead(ctx context.Context, d drivers.DeadLetters, after string, f func(drivers.DeadLetter) bool) error {
	return dead.Read(ctx, d, after, f)
}

// Dead implements Service.
func (o *Operations) Dead(ctx context.Context, queue string) (drivers.DeadLetters, error) {
	return o.ops.Dead(ctx, queue)
}

// Causes implements Service.
func (o *Operations) Causes(ctx context.Context, queue string) ([]causes.Cause, error) {
	return o.CausesOf(ctx, queue, dead.Filter{})
}

// CausesOf is Causes for the dead letters of a job or a customer. Its filter's type is internal, and may change.
func (o *Operations) CausesOf(ctx context.Context, queue string, f dead.Filter) ([]causes.Cause, error) {
	return o.ops.DeadSite().Causes(ctx, queue, f)
}

// EachDead is ReadDead for the dead letters of a job or a customer. Its filter's type is internal, and may change.
func (o *Operations) EachDead(ctx context.Context, queue string, f dead.Filter, after string, visit func(drivers.DeadLetter) bool) error {
	return o.ops.DeadSite().Each(ctx, queue, f, after, visit)
}

// StartBatch implements Service.
func (o *Operations) StartBatch(ctx context.Context, verb Verb, s Selection, wait time.Duration) (Batch, error) {
	return o.ops.Batches.Start(ctx, o.ops.DeadSite(), verb, s, wait)
}

// Batches implements Service.
func (o *Operations) Batches(ctx context.Context) ([]Batch, error) {
	return o.ops.Batches.All(ctx, o.ops.Peers)
}

// BatchLetters calls f for each dead letter of a batch that is still there. The batch does not begin meanwhile, and
// an error stops it, so that no letter is dropped that someone wanted to save.
func (o *Operations) BatchLetters(ctx context.Context, id string, f func(drivers.DeadLetter) error) error {
	return o.ops.Batches.Letters(ctx, o.ops.DeadSite(), id, f)
}

// StopBatch implements Service.
func (o *Operations) StopBatch(ctx context.Context, id string) error {
	return o.ops.Batches.StopAnywhere(ctx, o.ops.Peers, id)
}
