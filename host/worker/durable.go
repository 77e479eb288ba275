package worker

import (
	"context"
	"errors"
	"maps"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/engine"
	"github.com/guesthand/guesthand/host/internal/admit"
	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/durable/tape"
	"github.com/guesthand/guesthand/host/journal"
	"github.com/guesthand/guesthand/host/logkey"
	"github.com/guesthand/guesthand/host/plugindir"
	"github.com/guesthand/guesthand/host/policy"
)

// journalTime is how long reading or writing a journal may take outside a run.
const journalTime = 10 * time.Second

// openJournal gives the run of a durable handler its message's journal. If there is none to be had, it settles the
// message and returns false: without the journal, the run would start from the beginning.
func (a *attempt) openJournal(ctx context.Context) bool {
	if a.plugin.Handler().Durable == nil {
		return true
	}
	if a.d.Provisional { // after a crash, the next run would not find the journal
		a.q.putBack(a.d, 0)
		return false
	}
	store, err := a.q.worker.Journals(a.q.name)
	if err == nil {
		message := a.journaled(a.plugin.Handler())
		message.Reseeded = a.plugin.Module().Reseeds()
		a.journal, err = store.Open(ctx, message)
	}
	if err == nil {
		err = a.journal.Settle(a.step)
	}
	var bad *journal.BadError
	var newer *stored.NewerError
	switch {
	case err == nil:
		return true
	case errors.As(err, &bad):
		a.deadLetter(bad.Error() + "; " + journal.Remedy(err))
	case errors.As(err, &newer):
		a.leaveToNewerHost(newer)
	default:
		if ctx.Err() == nil || !errors.Is(err, context.Canceled) {
			a.q.worker.once.warn(a.q.log, "journal "+a.job, "could not open the journal of a message; it is put back",
				logkey.Job, a.job, logkey.ID, a.d.ID, logkey.Error, err)
		}
		a.q.putBack(a.d, admit.Spread(0))
	}
	return false
}

// newerTries is how often a message waits for a host that can read its journal. That takes about half an hour. It must not
// wait until the journal has expired, because it would then start from the beginning.
const newerTries = 100

// leaveToNewerHost returns a message whose journal this host cannot read to the broker. That costs it no attempt.
func (a *attempt) leaveToNewerHost(err *stored.NewerError) {
	text := "a newer host wrote the message's journal: " + err.Error()
	if a.message.Tally.Interruptions >= newerTries {
		a.deadLetter(text + ", and replay the message there")
		return
	}
	a.q.worker.once.warn(a.q.log, "newer journal "+a.job, "could not read the journal of a message; it waits for a newer host",
		logkey.Job, a.job, logkey.ID, a.d.ID, logkey.Error, err)
	end := abi.End{Cause: abi.Interrupted, Text: text}
	decision := policy.Decide(end, a.message, a.policy, time.Now(), nil)
	decision.Delay = admit.Spread(time.Duration(min(decision.Tally.Interruptions, 60)) * time.Second)
	a.settle(end, decision)
}

// A message whose run waits for an answer comes back from time to time, in case that the answer could not wake it. The
// times between these checks double.
const (
	firstCheck = 2 * time.Second
	// slowestCheck is for brokers that cannot start a delayed message early. The others need only a rareCheck.
	slowestCheck = time.Minute
	rareCheck    = 15 * time.Minute
)

// stillAwaits puts a message back if it still waits for an answer, and reports whether it did.
func (a *attempt) stillAwaits(ctx context.Context) bool {
	if a.d.Carry.Delays == 0 || a.plugin.Handler().Durable == nil {
		return false
	}
	store, err := a.q.worker.Journals(a.q.name)
	if err != nil {
		return false // openJournal reports it
	}
	ctx, cancel := context.WithTimeout(ctx, journalTime)
	defer cancel()
	waited, left, err := store.Waits(ctx, a.journaled(a.plugin.Handler()))
	if err != nil || left == 0 || a.d.cancel.Load() != nil { // after an error, the run looks for the answer itself
		return false
	}
	slowest := slowestCheck
	if a.q.driver.Info().Caps.FindDelayed {
		slowest = rareCheck
	}
	a.q.room.Pass(&a.d.Message)
	// putBack would list the message as waiting for its turn. Its last run says what it really waits for.
	a.q.settle.add(settlement{d: a.d, Settlement: drivers.Settlement{Delivery: a.d.Delivery, Verdict: drivers.Requeue,
		Delay: min(max(waited, firstCheck), slowest, left), Deferred: true, Carry: a.d.Carry}})
	return true
}

// handler returns the settings of the message's handler, even if its module is missing. A reload may then change them
// between two calls, so a caller reads them once.
func (a *attempt) handler() *config.Handler {
	if a.plugin != nil {
		return a.plugin.Handler()
	}
	h := a.q.worker.Config().Handlers[a.job]
	return &h
}

// journaled describes the message to the journals. h must be durable.
func (a *attempt) journaled(h *config.Handler) *journal.Message {
	budget, _ := a.policy.Budget(a.message)
	d := a.d
	at, grant, _ := a.q.worker.Resources.Of(h) // enter reports the error
	return &journal.Message{Queue: a.q.name, Delivery: d.Delivery, Digest: a.digest, Timeout: h.Timeout, MaxAttempts: budget,
		Secrets: h.Secrets, Keep: h.Durable.Keep, Max: h.Durable.Max, Held: func() bool { return d.settleable(time.Now()) },
		Mark: a.mark(h), Inbox: at != nil && at.Commits(grant, true)}
}

const (
	// earlierTime is how long loading an earlier version may take.
	earlierTime = time.Minute
	// earlierTries is how often a message waits for a version that cannot be loaded. That takes about half an hour. Each try
	// makes its journal longer.
	earlierTries = 100
)

// runEarlier follows a run that has left the path of the earlier ones. It runs the message with their version and their
// settings. If that does not fit either, it also does without what an operator has corrected and without new tokens.
func (a *attempt) runEarlier(call *engine.Call, headers drivers.Header) drivers.Header {
	current := a.plugin.Handler().Config
	values := tape.SettingsOf(a.journal.Past(), false).Over(current)
	if a.result.Difference.Digest != a.digest || !maps.Equal(values, current) {
		if !a.runWith(call, values, a.journal.Use, &headers) || a.result.Difference == nil {
			return headers
		}
	}
	a.runWith(call, tape.SettingsOf(a.journal.Past(), true).Over(current), a.journal.UseStrictly, &headers)
	return headers
}

// runWith runs the message on the version of its earlier runs, and reports whether it could. If this host cannot load that
// version, or another host may have it, the message waits for a while.
func (a *attempt) runWith(call *engine.Call, values map[string]string, use func(digest string), headers *drivers.Header) bool {
	ctx, cancel := context.WithTimeout(context.Background(), earlierTime)
	defer cancel()
	digest := a.result.Difference.Digest
	p, err := a.q.worker.Plugins.EarlierWith(ctx, a.plugin, digest, values)
	alone := a.q.worker.Config().Brokers[a.q.config().Broker].Alone()
	if errors.Is(err, plugindir.ErrNoVersion) && alone || err != nil && a.message.Tally.Interruptions >= earlierTries {
		a.result.End.Text += "; " + err.Error()
		return false
	}
	if err != nil {
		const what = "could not load the version of the message's earlier runs"
		a.q.worker.once.warn(a.q.log, "earlier "+a.job, what+"; it waits", logkey.Job, a.job, logkey.Digest, digest, logkey.Error, err)
		a.result.End, a.result.Starved = abi.End{Cause: abi.Interrupted, Text: what + ": " + err.Error()}, true
		return false
	}
	defer p.Release()
	a.q.log.Info("a message goes on with the version of its earlier runs", logkey.Job, a.job, logkey.ID, a.d.ID, logkey.Digest, digest)
	a.digest = digest
	use(digest)
	*headers = a.runOn(call, p)
	return true
}

// closeJournal stores what the next run will need, if there is one.
func (a *attempt) closeJournal(end abi.End) {
	if a.journal == nil || succeeded(end) {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), journalTime)
	defer cancel()
	err := a.journal.Close(ctx)
	reported := errors.Is(err, engine.ErrJournalFull) && end.Outcome.Kind == abi.Permanent // as the reason of the death
	if err != nil && !errors.Is(err, engine.ErrTaken) && !reported {
		a.q.log.Warn("could not store the end of a journal, the next run may repeat the last request",
			logkey.Job, a.job, logkey.ID, a.d.ID, logkey.Error, err)
	}
	if failed(end) && a.result.Difference == nil && a.journal.OnlyRepeated() { // a difference names its own cause
		a.q.worker.once.warn(a.q.log, "repeated "+a.job, "a run failed although all its requests had worked before; "+
			"if one of the answers was a failure in fact, list its URL in durable.reads",
			logkey.Job, a.job, logkey.ID, a.d.ID, logkey.Attempt, a.message.Tally.Attempt())
	}
}

// keepJournal makes sure that the next run finds the journal, after a delay or the replay of a dead letter.
func (a *attempt) keepJournal(d policy.Decision) error {
	again := d.Verdict == drivers.Requeue && a.journal != nil
	if !again && d.Verdict != drivers.Dead {
		return nil
	}
	h := a.handler()
	if h.Durable == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), journalTime)
	defer cancel()
	if a.journal != nil {
		if err := a.journal.Extend(ctx, d.Delay); err != nil {
			return err
		}
	}
	switch {
	case again && a.result.Awaits != "":
		return a.journal.Await(ctx, a.result.Awaits, d.Delay)
	case again:
		return nil
	}
	store, err := a.q.worker.Journals(a.q.name)
	if err != nil {
		return err
	}
	return store.Bury(ctx, a.journaled(h), a.journal)
}

// dropJournal deletes the journal of a message that has ended. A dead letter keeps it.
func (a *attempt) dropJournal() {
	if a.journal != nil && a.decision.Verdict != drivers.Dead {
		a.journal.Forget()
	}
}
