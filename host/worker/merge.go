package worker

import (
	"context"
	"errors"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/admit"
	"github.com/guesthand/guesthand/host/internal/admit/merge"
	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/capability"
	"github.com/guesthand/guesthand/host/internal/kept"
	"github.com/guesthand/guesthand/host/journal"
	"github.com/guesthand/guesthand/host/ledger"
	"github.com/guesthand/guesthand/host/logkey"
	"github.com/guesthand/guesthand/host/policy"
)

const (
	// mergeTime is how long the store may take to decide about a message.
	mergeTime = 10 * time.Second
	// mergeRetry is when a message comes back if the store has failed.
	mergeRetry = 3 * time.Second
)

// mergeRule returns the waiting room's rule for unique and debounced messages. The room asks it before the limits, so
// that a needless message does not use them. It asks again last, with starts, because only then is the run certain.
func mergeRule(starts bool) admit.Rule {
	return func(ctx context.Context, m *admit.Message, _ time.Time) (admit.Place, *admit.Wait) {
		why, settings := admit.Reason("unique"), m.Handler.Unique
		if settings == nil {
			why, settings = "debounce", m.Handler.Debounce
		}
		if settings == nil {
			return nil, nil
		}
		return nil, deliveryOf(m).attempt.awaitMerge(ctx, why, settings, starts)
	}
}

// awaitMerge returns nil if merging lets the message run.
func (a *attempt) awaitMerge(ctx context.Context, why admit.Reason, c *config.Merge, starts bool) *admit.Wait {
	for inbox := &a.d.inbox; ; {
		switch {
		case inbox.err != nil:
			a.warnOfResource(ctx, inbox.err)
			return &admit.Wait{Why: why, Own: true, Until: time.Now().Add(admit.Spread(seatRetry))}
		case inbox.Found == capability.Busy:
			return &admit.Wait{Why: why, Own: true, Until: time.Now().Add(admit.Spread(time.Second))}
		case inbox.Found == capability.Done:
			return &admit.Wait{Why: ledger.Merged, Needless: true}
		}
		answer, err := a.askMerge(ctx, c, starts)
		if answer.Full {
			a.warnOfMerge("the store is full, so messages run without being merged")
		}
		switch {
		case err != nil:
			if ctx.Err() == nil {
				a.warnOfMerge("could not ask the store whether to merge a message; it is put back", logkey.Error, err)
			}
			return &admit.Wait{Why: why, Own: true, Until: time.Now().Add(admit.Spread(mergeRetry))}
		case answer.AskInbox, answer.TellInbox:
			if wait := a.visitInbox(ctx, answer); wait != nil {
				return wait
			}
		case answer.Into != "":
			a.mergedInto, a.mergedTicket = answer.Into, answer.IntoTicket
			return &admit.Wait{Why: ledger.Merged, Needless: true}
		case !answer.Until.IsZero():
			return &admit.Wait{Why: why, Own: true, Until: answer.Until}
		default:
			return nil
		}
	}
}

func (a *attempt) warnOfMerge(text string, args ...any) {
	a.q.worker.once.warn(a.q.log, text+a.job, text, append(args, logkey.Job, a.job, logkey.ID, a.d.ID)...)
}

func (a *attempt) askMerge(ctx context.Context, c *config.Merge, starts bool) (merge.Answer, error) {
	q, d := a.q, a.d
	at, visit, err := a.visit(d.Handler)
	if err != nil {
		return merge.Answer{}, nil //nolint:nilerr // enter reports it, and puts the message back
	}
	m := merge.Message{Delivery: d.Delivery, Queue: q.name, Handler: a.job, Starts: starts, Once: visit.Key,
		Unseen: d.inbox.asked, Routed: q.config().Handler != "" || len(q.config().Jobs) > 0}
	if r, waited := kept.RefOf(q.name, d.Delivery); waited {
		m.Ticket = r.Ticket
	}
	if c.Key == "" {
		m.Value = string(d.Payload)
	} else if m.Value = c.Key.Of(d.Headers, d.Payload); m.Value == "" {
		a.warnOfMerge("a message has no value for the key of unique or debounce; it runs without being merged", "key", c.Key)
		return merge.Answer{}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, mergeTime)
	defer cancel()
	halfDone, err := a.halfDone(ctx)
	if err != nil {
		return merge.Answer{}, err
	}
	// An operator wants a replayed message to run, and its new time makes it no newer.
	alone := halfDone || len(d.Headers[abi.HeaderReplays]) > 0 || d.inCohort()
	store := q.worker.Merges(q.name)
	if d.Handler.Unique != nil {
		mayBeCommitted := at != nil && d.Carry.Attempt() > 1 // then it would not run for the messages merged into it
		return store.Unique(ctx, merge.UniqueMessage{Message: m, Begun: alone || mayBeCommitted || d.Carry.Failures > 0,
			Overtakes: q.driver.Info().Caps.DueFirst, SameClock: q.worker.Config().Brokers[q.config().Broker].Alone()})
	}
	if alone {
		return merge.Answer{}, nil
	}
	return store.Debounce(ctx, m, c.Wait, c.Max)
}

// halfDone reports whether a run of the message has left a state, a step or a journal to go on from. No other can do that.
func (a *attempt) halfDone(ctx context.Context) (bool, error) {
	d := a.d
	if len(d.Carry.State) > 0 || d.inbox.Found == capability.OtherCopy || d.inbox.Step != "" {
		return true, nil
	}
	if d.Handler.Durable == nil || d.first() {
		return false, nil
	}
	store, err := a.q.worker.Journals(a.q.name)
	if err != nil {
		return false, err
	}
	runs, err := store.Read(ctx, a.journaled(d.Handler), 1)
	if errors.As(err, new(*journal.BadError)) || errors.As(err, new(*stored.NewerError)) {
		return true, nil // openJournal reports it
	}
	return len(runs) > 0, err
}

// endNeedless acknowledges a message that needs no run.
func (a *attempt) endNeedless(ctx context.Context) {
	if a.d.inbox.Found == capability.Done {
		a.conclude(ctx, a.d.inbox.Outcome)
		return
	}
	if a.d.Carry.Attempt() > 1 && a.committedBefore(ctx) { // its follow-up messages may not have been sent
		return
	}
	a.endMerged(string(a.d.Status().Why))
}

func (a *attempt) endMerged(outcome string) {
	a.outcome = outcome
	text := "merged into message " + a.mergedInto
	a.settle(abi.End{Text: text}, policy.Decision{Verdict: drivers.Ack, Tally: a.message.Tally, Reason: text})
}
