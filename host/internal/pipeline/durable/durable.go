// Package durable is the stage for durable handlers. It gives each run the journal of its message, so that the run goes on
// where the previous run ended, and it keeps the journal for as long as the message may run again.
//
// Package journal stores the journals, and package tape writes and repeats the calls of a run.
package durable

import (
	"context"
	"errors"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/policy"
	"github.com/guesthand/guesthand/host/internal/pipeline/admit"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/pipeline/transaction"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/journal"
	"github.com/guesthand/guesthand/host/internal/sandbox/tape"
)

const (
	// storeTimeout is how long reading or writing a journal may take outside a run.
	storeTimeout = 10 * time.Second
	// newerTries is how often a message is put back for a newer host that can read its journal. That takes about half an hour.
	// The message must not wait until its journal has expired, because it would then start from the beginning.
	newerTries = 100
	// keyWait is how long at most a message is put back for a host that has its key.
	keyWait = 10 * time.Second
)

// A message that waits for a signal is delivered from time to time, in case the signal's sender could not wake it. The time
// between two such checks doubles.
const (
	firstCheck = 2 * time.Second
	// slowestCheck is the longest time between checks at brokers that cannot deliver a delayed message early.
	slowestCheck = time.Minute
	// rareCheck is the longest time between checks at all other brokers.
	rareCheck = 15 * time.Minute
)

// Journals connects durable runs to the journals of their messages.
type Journals struct {
	// Watch learns of journals that are lost, or have another key. It may be nil.
	Watch *Watch

	storeOf      func(queue string) (*journal.Store, error)
	transactions *transaction.Transactions
	markOf       func(*stage.Attempt, *config.Handler) string
}

// New returns the journals in the stores that storeOf returns. markOf returns the engine.Input.Mark of a message.
func New(storeOf func(queue string) (*journal.Store, error), t *transaction.Transactions,
	markOf func(*stage.Attempt, *config.Handler) string) *Journals {
	return &Journals{storeOf: storeOf, transactions: t, markOf: markOf}
}

// Stage returns the feature's stage.
func (j *Journals) Stage() stage.Stage {
	return stage.Stage{BeforeAdmission: j.awaitSignal, BeforeRun: j.open, Run: withEarlierVersion, Discard: discard,
		Persist: j.persist, Settled: forget, Uses: func(a *stage.Attempt) bool { return a.Handler.Durable != nil }}
}

// opened is the journal that was opened for a run. It is stored in Attempt.Notes.
type opened struct {
	*journal.Journal
	closed bool
}

// describe returns what the store must know about a message. h must be durable.
func (j *Journals) describe(a *stage.Attempt, h *config.Handler) *journal.Message {
	budget, _ := a.Policy.Budget(a.Facts)
	lease := a.Lease // the journal may outlive the attempt
	delivery := a.Delivery
	if a.Repeated { // only a redelivered message reads its journal
		delivery = new(*a.Delivery)
		delivery.Redelivered = true
	}
	return &journal.Message{Queue: a.Queue.Name, Delivery: delivery, Digest: a.Digest, Timeout: h.Timeout, MaxAttempts: budget,
		Secrets: h.Secrets, Keep: h.Durable.Keep, Max: h.Durable.Max, Held: func() bool { return lease.Lasts(time.Now()) },
		Mark: j.markOf(a, h), Inbox: j.transactions.Deduplicates(h)}
}

// awaitSignal puts a message back if it still waits for a signal.
func (j *Journals) awaitSignal(ctx context.Context, a *stage.Attempt) *stage.Answer {
	if a.Carry.Delays == 0 || a.Handler.Durable == nil {
		return nil
	}
	store, err := j.storeOf(a.Queue.Name)
	if err != nil {
		return nil // open reports the error
	}
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	waited, left, err := store.Waits(ctx, j.describe(a, a.Handler))
	if errors.Is(err, tape.ErrOtherKey) {
		return j.awaitKey(a)
	}
	if err != nil || left == 0 || a.Lease.Cancelled() { // after an error, the run looks for the signal itself
		return nil
	}
	slowest := slowestCheck
	if a.Queue.Info.Caps.FindDelayed {
		slowest = rareCheck
	}
	return &stage.Answer{Delay: min(max(waited, firstCheck), slowest, left), Deferred: true}
}

// open gives the run its journal. A message whose journal cannot be opened must not run, because it would start from the beginning.
func (j *Journals) open(ctx context.Context, a *stage.Attempt) *stage.Answer {
	if a.Handler.Durable == nil {
		return nil
	}
	if a.Provisional { // after a crash, the message would have another id, and would not find its journal
		return stage.PutBack(0)
	}
	err := j.attach(ctx, a)
	var bad *journal.BadError
	var newer *stored.NewerError
	switch {
	case err == nil:
		return nil
	case errors.Is(err, tape.ErrOtherKey):
		return j.awaitKey(a)
	case errors.As(err, &bad):
		return stage.EndAs(stage.DeadLetter(bad.Error() + "; " + journal.Remedy(err)))
	case errors.As(err, &newer):
		return leaveToNewerHost(a, newer)
	}
	if ctx.Err() == nil || !errors.Is(err, context.Canceled) {
		a.Queue.Warn("journal "+a.Job, "could not open the journal of a message; it is put back",
			logkey.Job, a.Job, logkey.ID, a.ID, logkey.Error, err)
	}
	return stage.PutBack(admit.Spread(0))
}

func (j *Journals) attach(ctx context.Context, a *stage.Attempt) error {
	store, err := j.storeOf(a.Queue.Name)
	if err != nil {
		return err
	}
	message := j.describe(a, a.Handler)
	message.Reseeded = a.Plugin.Module().Reseeds()
	found, err := store.Open(ctx, message)
	if err != nil {
		return err
	}
	stage.Note[opened](&a.Notes).Journal = found
	a.Input.Journal = found
	if err := found.Settle(transaction.CommittedStep(a)); err != nil {
		return err
	}
	j.Watch.checkLoss(ctx, a, found)
	return nil
}

// awaitKey puts back a message whose journal or signal has another key, as often as necessary.
func (j *Journals) awaitKey(a *stage.Attempt) *stage.Answer {
	j.Watch.metOtherKey()
	a.Queue.Warn("other key "+a.Job, "the journal or signal of a message has another [store] key; it waits for a host with that key",
		logkey.Job, a.Job, logkey.ID, a.ID)
	return stage.PutBack(admit.Spread(keyWait))
}

// leaveToNewerHost interrupts a message whose journal has a format that this host cannot read. That costs the message no attempt.
func leaveToNewerHost(a *stage.Attempt, err *stored.NewerError) *stage.Answer {
	text := "a newer host wrote the message's journal: " + err.Error()
	if a.Facts.Tally.Interruptions >= newerTries {
		return stage.EndAs(stage.DeadLetter(text + ", and replay the message there"))
	}
	a.Queue.Warn("newer journal "+a.Job, "could not read the journal of a message; it waits for a newer host",
		logkey.Job, a.Job, logkey.ID, a.ID, logkey.Error, err)
	return stage.EndAs(stage.NewEnd(policy.Blocked, abi.Interrupted, text))
}

// HasRun reports whether a journal has an earlier run of the attempt's message.
func (j *Journals) HasRun(ctx context.Context, a *stage.Attempt) (bool, error) {
	if a.Handler.Durable == nil || a.FirstDelivery() {
		return false, nil
	}
	store, err := j.storeOf(a.Queue.Name)
	if err != nil {
		return false, err
	}
	runs, err := store.Read(ctx, j.describe(a, a.Handler), 1)
	if errors.As(err, new(*journal.BadError)) || errors.As(err, new(*stored.NewerError)) {
		return true, nil // open reports the error
	}
	return len(runs) > 0, err
}

// LastVersion returns the digest of the module that a durable message last ran on, or "" if the message has no journal.
func (j *Journals) LastVersion(ctx context.Context, a *stage.Attempt) (digest string, err error) {
	if a.Handler.Durable == nil || a.FirstDelivery() {
		return "", nil
	}
	store, err := j.storeOf(a.Queue.Name)
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	digest, err = store.LastDigest(ctx, j.describe(a, a.Handler))
	if errors.As(err, new(*journal.BadError)) || errors.As(err, new(*stored.NewerError)) {
		return a.Digest, nil // open reports the error
	}
	return digest, err
}

// discard stores what a discarded run has done, so that the next run does not repeat it.
func discard(a *stage.Attempt) {
	note := stage.Find[opened](a.Notes)
	if note != nil {
		note.storeLastSteps(a)
	}
}

// persist makes sure that the message's next run finds the journal, after a delay or after the replay of a dead letter.
func (j *Journals) persist(a *stage.Attempt) *stage.End {
	var open *journal.Journal
	note := stage.Find[opened](a.Notes)
	if note != nil {
		open = note.Journal
		note.storeLastSteps(a)
	}
	var err error
	switch a.Decision().Verdict {
	case drivers.Requeue:
		err = keepForRetry(a, open)
		j.Watch.noteDelay(a, open)
	case drivers.Dead:
		err = j.keepForReplay(a, open)
	}
	if err != nil {
		return new(stage.NewEnd(policy.Unstored, abi.Interrupted, "the message's journal could not be kept: "+err.Error()))
	}
	return nil
}

// storeLastSteps closes the journal of a run that has not succeeded. Later calls do nothing.
func (o *opened) storeLastSteps(a *stage.Attempt) {
	end := a.End().End
	hasRun := !a.Result.Started.IsZero()
	if o.closed || !hasRun || stage.Succeeded(end) {
		return
	}
	o.closed = true
	ctx, cancel := context.WithTimeout(context.Background(), storeTimeout)
	defer cancel()
	err := o.Close(ctx)
	inDeadLetter := errors.Is(err, engine.ErrJournalFull) && end.Outcome.Kind == abi.Permanent
	if err != nil && !errors.Is(err, engine.ErrTaken) && !inDeadLetter {
		a.Queue.Log.Warn("could not store the end of a journal, the next run may repeat the last request",
			logkey.Job, a.Job, logkey.ID, a.ID, logkey.Error, err)
	}
	// A run that made other calls than the earlier runs already reports that difference as its error, and needs no further advice.
	if stage.Failed(end) && a.Result.Difference == nil && o.OnlyRepeated() {
		a.Queue.Warn("repeated "+a.Job, "a run failed although all its requests had worked before; "+
			"if one of the answers was a failure in fact, list its URL in durable.reads",
			logkey.Job, a.Job, logkey.ID, a.ID, logkey.Attempt, a.Facts.Tally.Attempt())
	}
}

// keepForRetry keeps the journal during the message's delay. open is nil if this attempt has not opened a journal.
func keepForRetry(a *stage.Attempt, open *journal.Journal) error {
	if open == nil {
		return nil
	}
	if a.Result.Awaits != "" {
		a.RecheckAfter = firstCheck
	}
	ctx, cancel := context.WithTimeout(context.Background(), storeTimeout)
	defer cancel()
	delay := a.Decision().Delay
	if err := open.Extend(ctx, delay); err != nil {
		return err
	}
	if a.Result.Awaits == "" {
		return nil
	}
	return open.Await(ctx, a.Result.Awaits, delay)
}

// keepForReplay lets a replay of the message's dead letter find the journal. open is nil if this attempt has not opened one.
func (j *Journals) keepForReplay(a *stage.Attempt, open *journal.Journal) error {
	h := a.Settings()
	if h.Durable == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), storeTimeout)
	defer cancel()
	if open != nil {
		if err := open.Extend(ctx, 0); err != nil {
			return err
		}
	}
	store, err := j.storeOf(a.Queue.Name)
	if err != nil {
		return err
	}
	return store.Bury(ctx, j.describe(a, h), open)
}

// forget deletes the journal of a message that is finished. A dead letter keeps its journal for a replay.
func forget(a *stage.Attempt) {
	note := stage.Find[opened](a.Notes)
	if note != nil && a.Finished && a.Decision().Verdict != drivers.Dead {
		note.Forget()
	}
}
