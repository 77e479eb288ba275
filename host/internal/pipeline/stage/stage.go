// Package stage is the contract between the worker and the features that act on a message, such as canaries or durable runs.
//
// Each of them has a Stage, and package builtin puts the stages in order. The worker passes each message through that list, and
// knows no feature by name.
//
// A stage never decides what becomes of a message. It reports how the attempt has ended, as an End. Package policy turns
// the last End into the decision.
package stage

import (
	"context"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/admit"
)

// Stage has the functions of one feature, in the order in which a message meets them. Each function may be nil. The worker
// calls them concurrently for different attempts, but never for the same attempt.
//
// The context of a function that returns an Answer ends when the queue stops. The first Answer that is not nil keeps the
// message from running, and the later stages are not asked.
type Stage struct {
	Place Place

	// Headers and Uses say which messages need the stage: those with one of these headers in any spelling, and those for which
	// Uses returns true. If both are nil, all messages need it. Other messages skip Arrive, the rules, BeforeAdmission, BeforeRun,
	// AfterRun, Persist, Describe and Settled. They only save time that way: the functions must still accept any message.
	//
	// Uses is called for each version of the handler that the attempt gets. Arrive comes earlier, so only Headers count for it.
	Headers []string
	Uses    func(*Attempt) bool

	// Arrive is called before the worker looks for the message's handler.
	Arrive func(context.Context, *Attempt) *Answer
	// BeforeAdmission is called when the handler is known, before the waiting room asks its rules.
	BeforeAdmission func(context.Context, *Attempt) *Answer
	// EarlyRule is a rule that the waiting room asks before the message takes its place under the limits. Rule is asked after that.
	EarlyRule, Rule Rule
	// Work is called when the waiting room has admitted the message, and chooses the version of the handler. It must call
	// Steps.Run, unless it returns an answer of its own. Only one stage can have this function.
	Work func(context.Context, *Attempt, Steps) *Answer
	// Mark returns the engine.Input.Mark of a message for a version of its handler, or "". Journals need it before the run.
	Mark func(*Attempt, *config.Handler) string

	// BeforeRun is called before each run. It may change Attempt.Input.
	BeforeRun func(context.Context, *Attempt) *Answer
	// Recall is called for a message that is about to end without a run; see Answer.UnlessDone. It returns nil unless an
	// earlier delivery may have done the message's work. For a cancelled message, the context does not end when the queue stops.
	Recall func(context.Context, *Attempt) *Answer
	// Run wraps the run of the handler, and is called once, when the worker starts. The first stage is the outermost.
	Run func(next Runner) Runner
	// AfterRun is called after the run, however that has ended. It may call Attempt.Fail.
	AfterRun func(*Attempt)
	// Discard is called in place of all later functions for a run that does not count, because another run follows in the same
	// attempt. Attempt.Notes are emptied afterwards.
	Discard func(*Attempt)
	// Publish sends the Attempt.FollowUps that it is responsible for, and removes them from that list. The stages are
	// called in reverse order, so that the first stage sends the messages that no later one has taken. After an error the
	// worker starts over, unless the error is a Refusal. Publish is also called during a run; see Attempt.Batch.
	Publish func(context.Context, *Attempt) error
	// Persist stores what must outlast the attempt, and may read Attempt.Decision for that. If the store fails, Persist
	// returns how the attempt ends instead. It is called again if a cancellation or the broker changes the End afterwards.
	Persist func(*Attempt) *End
	// BeforeSettle gets the attempts of one batch of settlements that finish their messages, just before the broker gets the
	// batch. It returns nil, or an error for each attempt. An attempt with an error is held back and comes again in a later
	// batch, and so does one whose settlement fails. The function should return before the deadline.
	BeforeSettle func(finishing []*Attempt, deadline time.Time) []error
	// MaskLog returns the log of a message's run without what the handler hides. It is called after the run, and from other
	// goroutines while the run goes on. The handler is that of the version which runs, and the log is never empty.
	MaskLog func(h *config.Handler, d *drivers.Delivery, log string) string
	// Describe adds to the ledger's row of a run. It must not keep the pointer.
	Describe func(*Attempt, *ledger.Row)
	// Settled is called last, when the ledger has the attempt, whatever the broker has answered.
	Settled func(*Attempt)
}

// Place says where a feature's stage stands among the host's own stages.
type Place int

// The places, from the last to the first.
const (
	AfterCommit  Place = iota // it sees what a database and a journal have made of the run
	BeforeCommit              // it sees the run's follow-up messages, and can still stop their commit
	First                     // it is asked first, and its Run is the outermost
)

// Steps is what Stage.Work can do with an attempt.
type Steps interface {
	// Run passes the message through BeforeRun, Run and AfterRun, with a version of its handler. If a stage keeps the message
	// from running, Run returns that answer, and Work must return it too.
	Run(context.Context, *plugindir.Plugin) *Answer
	// Publish sends the run's follow-up messages, which can change the End. Otherwise the worker does that after Work.
	Publish()
	// Interrupter returns a function that interrupts the next run, or keeps it from starting. Any goroutine may call that
	// function, until Discard is called.
	Interrupter() func()
	// Discard records a run that has failed, and takes it out of the attempt. The next call must be Run.
	Discard()
}

// Rule is an admit.Rule that sees the attempt.
type Rule func(context.Context, *Attempt) (admit.Place, *admit.Wait)

// Runner runs a version of the handler on Attempt.Input, and sets Attempt.Result.
type Runner func(*Attempt, *plugindir.Plugin)

// Refusal is an error of Publish that would be the same at each try. The run then counts as failed.
type Refusal struct{ Err error }

func (r Refusal) Error() string { return r.Err.Error() }

func (r Refusal) Unwrap() error { return r.Err }
