package peers

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/resultstore"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
)

// This file finds out what became of one message by its ticket, which identifies one send. Messages without a kept
// result are looked up by their id in the ledgers.

const (
	// maxMerges is the longest chain of merged messages that a wait follows.
	maxMerges = 100_000
	// olderTick is how often a wait asks the ledgers while a host of an older version runs, which keeps no results.
	olderTick = time.Second
	// replayTick is how often a wait for a replayed dead letter checks whether the letter was dropped after all.
	replayTick = time.Minute
)

// ErrResultLost means that a message has succeeded, but its result was not kept.
var ErrResultLost = fmt.Errorf("its result was too large, or was dropped for newer ones; raise max under [results]: %w", drivers.ErrTooLarge)

// Identify returns the label of the latest send that any of refs names, or nil if no result is kept for any of them. If
// only a message's ticket is known, its label has no time.
func (l Lookup) Identify(ctx context.Context, refs ...resultstore.Ref) (latest *resultstore.Label, err error) {
	for _, r := range refs {
		queues := []string{r.Queue}
		if r.Queue == "" {
			queues = slices.Sorted(maps.Keys(l.Config().Queues))
		}
		for _, r.Queue = range queues {
			found, err := l.identify(ctx, r)
			if err != nil {
				return nil, fmt.Errorf("look up message %s of queue %s: %w", r.ID, r.Queue, err)
			}
			if found != nil && (latest == nil || found.Sent.After(latest.Sent)) {
				latest = found
			}
		}
	}
	return latest, nil
}

func (l Lookup) identify(ctx context.Context, r resultstore.Ref) (*resultstore.Label, error) {
	store := l.Kept(r.Queue)
	if store == nil {
		return nil, nil
	}
	if r.Ticket != "" { // The ticket is enough to find the end, so an error in reading the label does no harm.
		found, _ := store.Label(ctx, r)
		return cmp.Or(found, &resultstore.Label{Ref: r}), nil
	}
	found, err := store.Latest(ctx, r.Queue, r.Job, r.ID)
	if err != nil && uuid.Validate(r.ID) == nil { // A UUID is unique, so the caller can safely look it up in the ledgers instead.
		return nil, nil
	}
	return found, err
}

// Ended returns how a message ended, or nil if it has not, or if its dead letter was replayed.
func (l Lookup) Ended(ctx context.Context, m *resultstore.Label) (*resultstore.End, error) {
	return l.endOf(ctx, m, map[death]time.Time{}, true)
}

// endOf implements Ended, and can be called repeatedly. replayed remembers when an earlier call has found that a dead
// letter was replayed. If no end is kept, endOf asks the ledgers in two cases: a host runs that keeps no results, or
// expired is true and the message has a unique id but no label.
func (l Lookup) endOf(ctx context.Context, m *resultstore.Label, replayed map[death]time.Time, expired bool) (*resultstore.End, error) {
	store := l.Kept(m.Queue)
	end, err := store.End(ctx, m.Ref)
	if end == nil && err == nil && ((expired && m.Unique() && m.Sent.IsZero()) || l.Older(ctx, m.Queue)) {
		end, err = l.endInLedgers(ctx, m)
	}
	if end == nil || end.Row.Settlement != ledger.DeadLettered {
		return end, err
	}
	if noted, err := store.Replayed(ctx, end); noted || err != nil {
		return nil, err
	}
	// The broker's own tools and older hosts leave no note of a replay.
	died := deathOf(&end.Row)
	if time.Since(replayed[died]) < replayTick {
		return nil, nil
	}
	if gone, err := l.letterGone(ctx, &end.Row, m.Ticket); !gone || err != nil {
		return end, err
	}
	if again, err := l.waitsAgain(ctx, &end.Row, m.Ticket); again || err != nil {
		replayed[died] = time.Now()
		return nil, err
	}
	later, err := store.End(ctx, m.Ref) // the message may have run again meanwhile
	return cmp.Or(later, end), err
}

// endInLedgers returns the end of a message from the ledgers, which know it only by its id, job and time.
func (l Lookup) endInLedgers(ctx context.Context, m *resultstore.Label) (*resultstore.End, error) {
	runs, err := l.AllRuns(ctx, ledger.Filter{Queue: m.Queue, ID: m.ID})
	if err != nil && !errors.Is(err, ErrNoLedger) {
		return nil, err
	}
	i := slices.IndexFunc(runs.Items, func(r ledger.Row) bool { return l.IsRunOf(m, r) })
	if i < 0 || !runs.Items[i].Final() {
		return nil, nil
	}
	return &resultstore.End{Ref: m.Ref, Row: runs.Items[i]}, nil
}

// IsRunOf reports whether a ledger row can belong to this message. A row has no ticket. So if the message's id is not
// unique, only runs after its send count, and no run counts once the id was sent again.
func (l Lookup) IsRunOf(m *resultstore.Label, r ledger.Row) bool {
	return l.isAbout(m, r.Queue, r.Job, cmp.Or(r.Started, r.Finished))
}

func (l Lookup) isAbout(m *resultstore.Label, queue, handler string, at time.Time) bool {
	sinceItsSend := !m.Sent.IsZero() && !m.Superseded && !at.Before(m.Sent)
	return queue == m.Queue && handler == l.handlerOf(m) && (m.Unique() || sinceItsSend)
}

// Unfinished returns where a message runs or waits, according to the hosts. It does not search the broker for a
// message that no host knows.
func (l Lookup) Unfinished(ctx context.Context, m *resultstore.Label) (ask.Gathered[worker.Waiting], error) {
	all, err := l.allKnown(ctx, ledger.Filter{Queue: m.Queue, ID: m.ID})
	if err != nil && !errors.Is(err, ErrNoLedger) {
		return all, err
	}
	all.Items = slices.DeleteFunc(all.Items, func(w worker.Waiting) bool {
		if w.Ticket != "" {
			return w.Ticket != m.Ticket || w.Job != l.handlerOf(m)
		}
		return !l.isAbout(m, w.Queue, w.Job, w.Since)
	})
	sortWaiting(all.Items)
	return all, nil
}

func (l Lookup) handlerOf(m *resultstore.Label) string {
	c := l.Config().Queues[m.Queue]
	return c.Route(m.Job)
}

// AtBroker searches the broker for a message that has no label, such as one that was sent in a transaction.
func (l Lookup) AtBroker(ctx context.Context, m *resultstore.Label) ([]worker.Waiting, error) {
	all, err := l.find(ctx, ledger.Filter{Queue: m.Queue, ID: m.ID, Job: l.handlerOf(m)}, nil)
	return slices.DeleteFunc(all, func(w worker.Waiting) bool { return w.Ticket != m.Ticket }), err
}

// AsSent describes a message that no host lists, using its label and its runs. runs must have the newest run first.
func (l Lookup) AsSent(m *resultstore.Label, runs []ledger.Row) (worker.Waiting, error) {
	d := &drivers.Delivery{ID: m.ID, Job: m.Job, EnqueuedAt: m.Sent, Headers: drivers.Header{abi.HeaderTicket: {m.Ticket}}}
	if m.Due.After(time.Now()) {
		d.NotBefore = m.Due
	}
	all := []worker.Waiting{worker.AtBroker(l.Config().Queues[m.Queue], d)}
	runsAgain := len(runs) > 0 && !runs[0].Final() && runs[0].Settlement != ledger.FellBack // the latter is followed by no backoff
	if runsAgain && l.IsRunOf(m, runs[0]) {
		// A host does not list a message while it settles the message's run.
		all[0] = l.waitingRow(runs[0])
	}
	err := l.block(all)
	return all[0], err
}

// Await waits until a message has ended, and returns ctx's error if ctx ends first. If follow is true and the message
// was merged, Await goes on to wait for the message that runs in its place. last is the final message for which it has
// waited.
func (l Lookup) Await(ctx context.Context, m *resultstore.Label, follow bool) (last *resultstore.Label, end *resultstore.End, err error) {
	seen := map[resultstore.Ref]bool{}
	for {
		seen[m.Ref] = true
		if end, err = l.awaitOne(ctx, m); end == nil || end.Into == nil || !follow {
			return m, end, err
		}
		if end.Into.Ticket == "" && uuid.Validate(end.Into.ID) != nil { // the id alone could lead to another message
			return m, end, nil
		}
		into, err := l.Identify(ctx, *end.Into)
		switch {
		case err != nil:
			return m, nil, err
		case into == nil: // Another producer has sent that message, so it has no ticket.
			row, err := l.awaitByID(ctx, m.Queue, end.Into.ID)
			if row == nil {
				return m, nil, err
			}
			if row.Job == end.Row.Job {
				end = &resultstore.End{Ref: *end.Into, Row: *row}
			}
			return m, end, nil
		case seen[into.Ref] || len(seen) > maxMerges:
			return m, end, nil
		}
		m = into
	}
}

func (l Lookup) awaitOne(ctx context.Context, m *resultstore.Label) (*resultstore.End, error) {
	pause, stop := l.Kept(m.Queue).Watch(m.Ref)
	defer stop()
	replayed := map[death]time.Time{}
	for first := true; ; first = false {
		end, err := l.endOf(ctx, m, replayed, first)
		switch {
		case err == nil && end != nil:
			return end, nil
		case ctx.Err() != nil:
			return nil, ctx.Err()
		case errors.Is(err, drivers.ErrClosed):
			return nil, err
		case err != nil && l.Worker != nil:
			// Keep waiting: the store may come back, and this host can keep the end without the store.
			l.Worker.Logger.Debug("could not read the end of a message", logkey.ID, m.ID, logkey.Error, err)
		}
		if l.Older(ctx, m.Queue) {
			soon, cancel := context.WithTimeout(ctx, olderTick)
			pause(soon)
			cancel()
		} else {
			pause(ctx)
		}
	}
}

// AwaitRow is like Await, but also works for a message without a kept result. It returns the message's last run.
func (l Lookup) AwaitRow(ctx context.Context, r resultstore.Ref, follow bool) (*ledger.Row, error) {
	m, err := l.Identify(ctx, r)
	if err != nil {
		return nil, cmp.Or(ctx.Err(), err)
	}
	if m == nil {
		return l.awaitByID(ctx, r.Queue, r.ID)
	}
	_, end, err := l.Await(ctx, m, follow)
	if end == nil {
		return nil, err
	}
	if end.Lost {
		return nil, fmt.Errorf("message %s has succeeded, but %w", r.ID, ErrResultLost)
	}
	return &end.Row, nil
}

func (l Lookup) awaitByID(ctx context.Context, queue, id string) (*ledger.Row, error) {
	if l.Ends == nil {
		return l.End(ctx, queue, id)
	}
	return l.Ends.Await(ctx, l, queue, id)
}
