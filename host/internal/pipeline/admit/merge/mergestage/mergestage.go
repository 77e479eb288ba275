// Package mergestage is the stage for handlers with the setting `unique` or `debounce`. It asks package merge whether a message
// needs a run of its own.
package mergestage

import (
	"context"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/admit"
	"github.com/guesthand/guesthand/host/internal/pipeline/admit/merge"
	"github.com/guesthand/guesthand/host/internal/pipeline/durable"
	"github.com/guesthand/guesthand/host/internal/pipeline/resultstore"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/pipeline/transaction"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/store/tree"
)

const (
	// storeTimeout is how long the store may take to decide about a message.
	storeTimeout = 10 * time.Second
	// retryWindow spreads the return of messages that were put back because the store failed.
	retryWindow = 3 * time.Second
)

type merger struct {
	storeOf      func(queue string) *merge.Store
	transactions *transaction.Transactions
	journals     *durable.Journals
}

// Stage returns the feature's stage. storeOf returns where hosts agree on the messages of a queue. If storeOf is nil, every
// message runs.
//
// The waiting room asks the stage twice. The first question comes before the limits, so that a needless message does not use
// them up. The second question comes after all other rules, because only then is the run certain.
func Stage(storeOf func(queue string) *merge.Store, t *transaction.Transactions, j *durable.Journals) stage.Stage {
	if storeOf == nil {
		return stage.Stage{}
	}
	m := &merger{storeOf, t, j}
	rule := func(starts bool) stage.Rule {
		return func(ctx context.Context, a *stage.Attempt) (admit.Place, *admit.Wait) {
			switch h := a.Handler; {
			case h.Unique != nil:
				return nil, m.wait(ctx, a, "unique", h.Unique, starts)
			case h.Debounce != nil:
				return nil, m.wait(ctx, a, "debounce", h.Debounce, starts)
			}
			return nil, nil
		}
	}
	return stage.Stage{EarlyRule: rule(false), Rule: rule(true),
		Uses: func(a *stage.Attempt) bool { return a.Handler.Unique != nil || a.Handler.Debounce != nil }}
}

// wait returns nil if the message may run. starts is true if all other rules have agreed to the run.
func (m *merger) wait(ctx context.Context, a *stage.Attempt, why admit.Reason, settings *config.Merge, starts bool) *admit.Wait {
	putBack := func(delay time.Duration) *admit.Wait {
		return &admit.Wait{Why: why, Own: true, Until: time.Now().Add(delay)}
	}
	for {
		inbox := transaction.LastLookup(a)
		switch {
		case inbox.Err != nil:
			return putBack(transaction.Failed(ctx, a, inbox.Err))
		case inbox.Found == capability.Busy:
			return putBack(admit.Spread(time.Second))
		case inbox.Found == capability.Done:
			return a.Needless(ledger.Merged, transaction.Resume(ctx, a, inbox.Outcome))
		}
		answer, err := m.ask(ctx, a, settings, inbox, starts)
		if answer.Full {
			warn(a, "the store is full, so messages run without being merged")
		}
		switch {
		case err != nil:
			if ctx.Err() == nil {
				warn(a, "could not ask the store whether to merge a message; it is put back", logkey.Error, err)
			}
			return putBack(admit.Spread(retryWindow))
		case answer.Into != "" && a.TreeCancelled != nil && a.TreeCancelled(answer.IntoTree): // that message will not do the work
			return nil
		case answer.AskInbox, answer.TellInbox:
			forSeat := m.transactions.LookUp(ctx, a, answer.Into, answer.IntoTicket)
			if forSeat != nil {
				return forSeat
			}
		case answer.Into != "":
			merged := stage.EndAs(stage.Merged(ledger.Merged, answer.Into, answer.IntoTicket))
			merged.UnlessDone = a.Carry.Attempt() > 1 // an earlier run may be committed, with follow-up messages that are not sent yet
			return a.Needless(ledger.Merged, merged)
		case !answer.Until.IsZero():
			return &admit.Wait{Why: why, Own: true, Until: answer.Until}
		default:
			return nil
		}
	}
}

func warn(a *stage.Attempt, text string, args ...any) {
	a.Queue.Warn(text+a.Job, text, append(args, logkey.Job, a.Job, logkey.ID, a.ID)...)
}

// ask asks the store what becomes of a message. inbox is what the handler's database has said about the message so far.
func (m *merger) ask(ctx context.Context, a *stage.Attempt, settings *config.Merge, inbox transaction.Lookup, starts bool) (merge.Answer, error) {
	resource, visit, err := m.transactions.Describe(a)
	if err != nil {
		return merge.Answer{}, nil //nolint:nilerr // the stage of transactions reports the error, and puts the message back
	}
	queue := a.Queue.Config()
	message := merge.Message{Delivery: a.Delivery, Queue: a.Queue.Name, Handler: a.Job, Starts: starts, Once: visit.Key,
		Unseen: inbox.Asked, Routed: queue.Handler != "" || len(queue.Jobs) > 0, Tree: tree.Root(a.Queue.Name, a.Delivery)}
	if ref, ok := resultstore.RefOf(a.Queue.Name, a.Delivery); ok {
		message.Ticket = ref.Ticket
	}
	if settings.Key == "" {
		message.Value = string(a.Payload)
	} else {
		message.Value = settings.Key.Of(a.Headers, a.Payload)
	}
	if settings.Key != "" && message.Value == "" {
		warn(a, "a message has no value for the key of unique or debounce; it runs without being merged", "key", settings.Key)
		return merge.Answer{}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	halfDone, err := m.halfDone(ctx, a, inbox)
	if err != nil {
		return merge.Answer{}, err
	}
	// An operator who replays a message wants it to run. The time of the replay also does not make its payload the newest.
	replayed := len(a.Headers[abi.HeaderReplays]) > 0
	mustRun := halfDone || replayed || a.MustRun
	store := m.storeOf(a.Queue.Name)
	if a.Handler.Unique != nil {
		// A message whose earlier run was committed does not run again, so it cannot do the work of other messages.
		mayBeCommitted := resource != nil && a.Carry.Attempt() > 1
		return store.Unique(ctx, merge.UniqueMessage{Message: message, Begun: mustRun || mayBeCommitted || a.Carry.Failures > 0,
			Overtakes: a.Queue.Info.Caps.DueFirst, SameClock: a.Queue.Broker().Alone(), LastErasure: a.Queue.LastErasure()})
	}
	if mustRun {
		return merge.Answer{}, nil
	}
	return store.Debounce(ctx, message, settings.Wait, settings.Max)
}

// halfDone reports whether an earlier run of the message has left a state, a committed step or a journal. Only this message can
// go on from there, so it must not be merged into another one.
func (m *merger) halfDone(ctx context.Context, a *stage.Attempt, inbox transaction.Lookup) (bool, error) {
	if len(a.Carry.State) > 0 || inbox.Found == capability.OtherCopy || inbox.Step != "" {
		return true, nil
	}
	return m.journals.HasRun(ctx, a)
}
