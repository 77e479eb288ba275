package host

import (
	"context"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/records"
	"github.com/guesthand/guesthand/host/internal/features/history"
	"github.com/guesthand/guesthand/host/internal/features/schedules"
	"github.com/guesthand/guesthand/host/internal/fleet/dead"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/fleet/peers"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/operations"
	"github.com/guesthand/guesthand/host/internal/pipeline/resultstore"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
	"github.com/guesthand/guesthand/host/internal/store/causes"
)

// Operations implements Service on brokers and ledger, with or without a running host.
type Operations struct{ ops *operations.Operations }

var _ Service = (*Operations)(nil)

// NewOperations returns the operations for commands while no host runs.
func NewOperations(c *config.Config, b *Brokers, l *ledger.Ledger) *Operations {
	return &Operations{operations.ForCommand(c, b.all, l)}
}

// Close stops all batches, and closes the stores of results. It does not close brokers and ledger, and leaves the stores of a Host
// to Host.Close.
func (o *Operations) Close() { o.ops.Close() }

// Features is for package admin, whose routes use the open features. Its type is internal, and may change.
func (o *Operations) Features() feature.Parts { return o.ops.Features() }

// Send implements Service.
func (o *Operations) Send(ctx context.Context, queue string, ms []drivers.Message) ([]drivers.Sent, error) {
	return o.ops.Send(ctx, queue, ms)
}

// Send implements Service.
func (h *Host) Send(ctx context.Context, queue string, ms []drivers.Message) ([]drivers.Sent, error) {
	return h.ops.SendMetered(ctx, queue, ms)
}

// MaxPayload returns the largest payload that a queue's broker takes, in bytes, or 0 if that is not known.
func (o *Operations) MaxPayload(ctx context.Context, queue string) (int, error) {
	q, err := o.ops.Brokers.Queue(ctx, queue)
	if err != nil {
		return 0, err
	}
	return q.Info().MaxPayload, nil
}

// Pause implements Service.
func (o *Operations) Pause(ctx context.Context, p worker.Pause) error { return o.ops.Pause(ctx, p) }

// Resume implements Service.
func (o *Operations) Resume(ctx context.Context, p worker.Pause) error {
	return o.ops.Resume(ctx, p)
}

// Cancel implements Service.
func (o *Operations) Cancel(ctx context.Context, queue, id string) (Cancelled, error) {
	return o.ops.CancelTarget(ctx, queue, Target{ID: id})
}

// CancelTarget is Cancel for the messages that t selects. Other messages with the same id do not affect the answer.
func (o *Operations) CancelTarget(ctx context.Context, queue string, t Target) (Cancelled, error) {
	return o.ops.CancelTarget(ctx, queue, t)
}

// Promote implements Service.
func (o *Operations) Promote(ctx context.Context, queue, id string) error {
	return o.ops.PromoteTarget(ctx, queue, Target{ID: id})
}

// PromoteTarget is Promote for the messages that t selects.
func (o *Operations) PromoteTarget(ctx context.Context, queue string, t Target) error {
	return o.ops.PromoteTarget(ctx, queue, t)
}

// Signal implements Service.
func (o *Operations) Signal(ctx context.Context, queue, name string, payload []byte) ([]string, error) {
	s, err := o.ops.Wake(ctx, queue, name, payload)
	return s.Waited, err
}

// Wake implements Waker.
func (o *Operations) Wake(ctx context.Context, queue, name string, payload []byte) (Signalled, error) {
	return o.ops.Wake(ctx, queue, name, payload)
}

// ScheduleStatus is one line of `guesthand schedules`. Its fields are those of /v1/schedules in docs/reference/api.md.
type ScheduleStatus = schedules.Status

var _ schedules.Service = Service(nil)

// Schedules implements Service.
func (o *Operations) Schedules(ctx context.Context) ([]ScheduleStatus, error) {
	return feature.Of[schedules.Schedules](o.Features()).Schedules(ctx)
}

// RunSchedule implements Service.
func (o *Operations) RunSchedule(ctx context.Context, name string) (id string, err error) {
	return feature.Of[schedules.Schedules](o.Features()).RunSchedule(ctx, name)
}

// History is how runs ended over time: its Items, oldest first, and the Versions of modules that began to serve.
type History = peers.History

// Runs implements Service.
func (o *Operations) Runs(ctx context.Context, f ledger.Filter) ([]ledger.Row, error) {
	return o.ops.Lookup().Runs(ctx, f)
}

// AllRuns implements Service.
func (o *Operations) AllRuns(ctx context.Context, f ledger.Filter) (Gathered[ledger.Row], error) {
	return feature.Of[history.History](o.Features()).Runs(ctx, f)
}

// Waiting implements Service.
func (o *Operations) Waiting(ctx context.Context, f ledger.Filter) ([]worker.Waiting, error) {
	return o.ops.Lookup().Waiting(ctx, f)
}

// AllWaiting implements Service.
func (o *Operations) AllWaiting(ctx context.Context, f ledger.Filter) (Gathered[worker.Waiting], error) {
	return o.ops.Lookup().AllWaiting(ctx, f)
}

// History adds up the histories of all hosts.
func (h *Host) History(ctx context.Context, f ledger.HistoryFilter) (History, error) {
	return feature.Of[history.History](h.Features()).Periods(ctx, f)
}

// Ref names a message: by its Queue, Job, ID and the Ticket from its send. Without a ticket, it names the latest message with
// that id. The job and the queue may then be "" too.
type Ref = resultstore.Ref

// Await is Service.End for one message among those with the same id. For a merged message, it waits for the message that
// runs in its place, and returns the last run of that message.
func (o *Operations) Await(ctx context.Context, r Ref) (*ledger.Row, error) {
	return o.ops.Lookup().AwaitRow(ctx, r, true)
}

// End implements Service.
func (o *Operations) End(ctx context.Context, queue, id string) (*ledger.Row, error) {
	return o.ops.Lookup().AwaitRow(ctx, Ref{Queue: queue, ID: id}, false)
}

// Lookup is for package admin, which tells the state of one message from its parts.
func (o *Operations) Lookup() peers.Lookup { return o.ops.Lookup() }

// Backlog returns a page of the messages that wait at a queue's broker, for the commands and the API. Its types are internal,
// and may change.
func (o *Operations) Backlog(ctx context.Context, q peers.BacklogQuery) (peers.Backlog, error) {
	return o.ops.Backlog(ctx, q)
}

// Calls returns what the recorded and durable runs of a message asked and were answered, on all hosts, oldest first. It
// needs the filter's Queue, Job and ID.
func (h *Host) Calls(ctx context.Context, f ledger.Filter) (Gathered[records.Transcript], error) {
	return h.ops.Calls(ctx, f)
}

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
