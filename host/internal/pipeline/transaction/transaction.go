// Package transaction is the stage for handlers that have a resource, such as a database.
//
// The message of such a handler gets a seat at the resource in the waiting room. A seat is the right to use one connection.
// If the resource commits the handler's writes, it commits the run's outcome in the same transaction: the result and the
// follow-up messages. The table with these outcomes is called the inbox. A message that is delivered again finds its outcome
// there, and goes on from that point without a run.
package transaction

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/config/policy"
	"github.com/guesthand/guesthand/host/internal/config/resources"
	"github.com/guesthand/guesthand/host/internal/pipeline/admit"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
)

const (
	// seatWait is how long a message waits in this host for a seat. After that it is put back, so another host can take it.
	seatWait = 15 * time.Second
	// retryWindow spreads the return of messages that were put back because their resource failed.
	retryWindow = 3 * time.Second
	// recallTimeout is how long the resource may take to look for a message's outcome.
	recallTimeout = 2 * time.Second
	// copyWait is how long a message waits for another copy of itself to end.
	copyWait = time.Hour
)

// Transactions connects the runs of handlers to their resources.
type Transactions struct{ resources resources.Set }

// New returns the transactions at the given resources. The set may be empty.
func New(set resources.Set) *Transactions { return &Transactions{set} }

// Stage returns the feature's stage.
func (t *Transactions) Stage() stage.Stage {
	s := stage.Stage{BeforeRun: t.enter, Recall: t.recall, Run: begin, AfterRun: finish,
		Uses: func(a *stage.Attempt) bool { return len(a.Handler.Grants) > 0 }}
	if len(t.resources) > 0 {
		s.Rule = t.takeSeat
	}
	return s
}

// Deduplicates reports whether a handler's resource commits the outcomes of its runs, and so lets only one copy of a message succeed.
func (t *Transactions) Deduplicates(h *config.Handler) bool {
	resource, grant, _ := t.resources.Of(h) // a resource that this host has not opened has committed nothing for this host
	return resource != nil && resource.Commits(grant, h.Durable != nil)
}

// seat is the seat that the waiting room has taken for a delivery. It is stored in Attempt.DeliveryNotes.
type seat struct {
	capability.Seat
	resource *resources.Open
}

// takeSeat is the waiting room's rule: a message runs only when it has a seat at its handler's resource.
func (t *Transactions) takeSeat(_ context.Context, a *stage.Attempt) (admit.Place, *admit.Wait) {
	resource, _, _ := t.resources.Of(a.Handler) // enter reports the error
	if resource == nil {
		return nil, nil
	}
	take := func(s capability.Seat) (admit.Place, bool) {
		if s == nil {
			return nil, false
		}
		*stage.Note[seat](&a.DeliveryNotes) = seat{s, resource}
		return func(bool) { s.Leave() }, true
	}
	if place, ok := take(resource.TrySeat()); ok {
		return place, nil
	}
	return nil, &admit.Wait{Why: admit.Reason(resource.Kind.Resources.Key), For: seatWait, RunsNeedIt: true,
		Hold: func(ctx context.Context) (admit.Place, bool) { return take(resource.AwaitSeat(ctx)) }}
}

// Describe returns the resource of the attempt's handler, and what that resource must know about the message. The resource is
// nil if the handler has none, or if there is an error.
func (t *Transactions) Describe(a *stage.Attempt) (*resources.Open, capability.Visit, error) {
	resource, grant, err := t.resources.Of(a.Handler)
	if resource == nil {
		return nil, capability.Visit{}, err
	}
	visit := capability.Visit{Job: a.Job, Grant: grant, Timeout: a.Handler.Timeout, Tally: a.Carry.Tally,
		Durable: a.Handler.Durable != nil, Copy: a.EnqueuedAt.UnixMilli()}
	if resource.Commits(grant, visit.Durable) {
		visit.Key = a.Fingerprint()
		visit.Origin = originOf(a)
	}
	return resource, visit, nil
}

func originOf(a *stage.Attempt) (s capability.Origin) {
	if at := a.NumberedAt(); !at.IsZero() {
		s.NumberedAt = at.UnixMilli()
	}
	return s
}

// committedStep is the name of the last step that earlier runs of a durable message have committed. It is stored in Attempt.Notes.
type committedStep string

// CommittedStep returns the name of the last step that earlier runs of a durable message have committed, or "". It is known
// when this stage's BeforeRun has returned.
func CommittedStep(a *stage.Attempt) string {
	step := stage.Find[committedStep](a.Notes)
	if step == nil {
		return ""
	}
	return string(*step)
}

// enter asks the resource what earlier runs of the message have committed. If the message may run, its run gets the seat.
func (t *Transactions) enter(ctx context.Context, a *stage.Attempt) *stage.Answer {
	resource, visit, err := t.Describe(a)
	if err != nil {
		return awaitResource(ctx, a, err)
	}
	if resource == nil {
		return nil
	}
	taken := stage.Find[seat](a.DeliveryNotes)
	if taken == nil || taken.resource != resource { // a reload has changed the handler's resource while the message waited
		return stage.PutBack(0)
	}
	if visit.Key != nil && a.Provisional { // after a crash, the message would have another id, and would not find its outcome
		return stage.PutBack(0)
	}
	entry, err := taken.Enter(ctx, visit)
	age := time.Since(a.EnqueuedAt)
	switch {
	case err != nil:
		return awaitResource(ctx, a, fmt.Errorf("%s: %w", resource, err))
	case entry.Found == capability.Busy:
		return stage.PutBack(admit.Spread(time.Second))
	case entry.Step != "" && a.FirstDelivery():
		// The step is from a copy that was enqueued in the same millisecond. Both copies share a journal, and only a
		// redelivered message reads that journal.
		return stage.PutBack(admit.Spread(time.Second))
	case entry.Found == capability.OtherCopy && age < copyWait:
		return stage.PutBack(admit.Spread(time.Second + age/4))
	case entry.Found == capability.OtherCopy:
		return stage.EndAs(stage.DeadLetter("another message with this id and payload has committed a part of its writes, and is not done; " +
			"delete this one if that will go on, or replay this one to make all writes again"))
	case entry.Found == capability.Done:
		taken.Leave()
		return Resume(ctx, a, entry.Outcome)
	}
	a.Input.Seat = taken.Seat
	a.Deduplicated = visit.Key != nil
	if entry.Step != "" {
		*stage.Note[committedStep](&a.Notes) = committedStep(entry.Step)
	}
	return nil
}

// begin tells the resource that the run begins. That must wait until the later stages have prepared the run.
func begin(next stage.Runner) stage.Runner {
	return func(a *stage.Attempt, p *plugindir.Plugin) {
		if a.Input.Seat != nil {
			a.Input.Seat.Begin()
		}
		next(a, p)
	}
}

// finish commits the writes of a run that has succeeded, and rolls back those of any other run. It frees the seat before the
// follow-up messages are sent, because sending them may take long.
func finish(a *stage.Attempt) {
	taken := a.Input.Seat
	if taken == nil {
		return
	}
	defer leave(a, taken)
	if a.Input.Journal != nil && a.Lease.Lost() { // another host may be going on with the same journal
		a.Fail(stage.NewEnd(policy.Ordinary, abi.LeaseLost, a.End().Text))
	}
	if stage.Succeeded(a.End().End) {
		commit(a, taken)
		leave(a, taken)
	}
	// A state says how far the handler has come. That is no longer true if the handler's writes are rolled back.
	if a.KeepState && a.Result.StateWritten && taken.Pending() {
		a.KeepState = false
		a.Queue.Warn("state "+a.Job, "a run has written a state, but its writes are rolled back, so the state is "+
			"dropped too; to go on later, succeed and send a follow-up message", logkey.Job, a.Job, logkey.ID, a.ID)
	}
}

// leave rolls back what is not committed. It keeps the seat if another run may follow at once, which must not wait behind other
// messages. The waiting room frees that seat in any case.
func leave(a *stage.Attempt, taken capability.Seat) {
	undoer, ok := taken.(capability.Undoer)
	if ok && a.Tentative && !stage.Succeeded(a.End().End) {
		undoer.Undo()
	} else {
		taken.Leave()
	}
}

// recall looks in the inbox for the outcome of a message that is about to end without a run.
func (t *Transactions) recall(ctx context.Context, a *stage.Attempt) *stage.Answer {
	if a.FirstDelivery() {
		return nil
	}
	h := a.Settings()
	if !t.Deduplicates(h) {
		return nil
	}
	resource, _, _ := t.resources.Of(h) // Deduplicates has found the resource
	taken := stage.Find[seat](a.DeliveryNotes)
	if taken != nil { // the query needs a connection, and this seat may have the only one
		taken.Leave()
	}
	asking, cancel := context.WithTimeout(ctx, recallTimeout)
	defer cancel()
	outcome, err := resource.Outcome(asking, capability.Visit{Key: a.Fingerprint(), Origin: originOf(a)})
	switch {
	case errors.Is(err, drivers.ErrNotFound):
		return nil
	case err != nil:
		return awaitResource(ctx, a, fmt.Errorf("%s: %w", resource, err))
	}
	a.Policy = a.Queue.Config().Policy(h) // sending the follow-up messages can fail
	return Resume(ctx, a, outcome)
}

// awaitResource puts a message back because its resource has failed. Not even a cancellation may end the message meanwhile,
// because the resource may have an outcome whose follow-up messages are not sent yet.
func awaitResource(ctx context.Context, a *stage.Attempt, err error) *stage.Answer {
	return &stage.Answer{Delay: Failed(ctx, a, err), EvenIfCancelled: true}
}

// Failed logs an error of a message's resource, and returns how long the message should stay at the broker.
func Failed(ctx context.Context, a *stage.Attempt, err error) time.Duration {
	if ctx.Err() == nil {
		a.Queue.Warn("resource "+a.Job, "a handler's messages are put back", logkey.Job, a.Job, logkey.Error, err)
	}
	return admit.Spread(retryWindow)
}
