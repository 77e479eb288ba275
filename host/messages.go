package host

import (
	"context"

	"github.com/guesthand/guesthand/host/internal/features/history"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/fleet/peers"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/kept"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
	"github.com/guesthand/guesthand/host/records"
)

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
type Ref = kept.Ref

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
