package merge

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
)

// After a restore, a broker reuses its message numbers. So a message with a lower number still counts as newer if it was sent this
// much later. The margin is a minute, because a message from a transaction has the time at which that transaction began. It is a
// second if a host had already seen the other message when this one was sent.
const (
	renumbered     = time.Minute
	renumberedSeen = time.Second
)

// debounceEntry is the bucket entry of a debounced key. It describes the key's newest message that any host has seen.
type debounceEntry struct {
	owned
	place
	ID     string    `json:"id"`
	Ticket string    `json:"ticket,omitempty"`
	Tree   string    `json:"tree,omitempty"`
	Sent   time.Time `json:"sent"`
	Due    time.Time `json:"due"`
	Since  time.Time `json:"since,omitzero"` // when the first message arrived after the last start of a run
	Noted  time.Time `json:"noted,omitzero"` // when a host first saw the message; older hosts drop it

	// The following fields are for a clock that was set back. Older hosts drop them.
	Ahead   time.Time `json:"ahead,omitzero"`    // the latest time of an earlier message, if that is after Sent
	Doubted bool      `json:"doubted,omitempty"` // true if the message's time has been seen to lie in the future

	// The following fields are for messages that may have duplicates; see copies.go.
	Identity  uint64         `json:"identity,omitempty"`
	Committed time.Time      `json:"committed,omitzero"`
	Resent    bool           `json:"resent,omitempty"`
	Seen      []earliestCopy `json:"seen,omitempty"` // sorted by their order numbers
}

// Debounce lets only the newest message of a key run, once no newer message has arrived for the duration wait. Unless
// longest is 0, newer messages delay a run by at most longest.
//
// Messages whose order is not known are never merged into each other, because either could be the last change.
func (s *Store) Debounce(ctx context.Context, m Message, wait, longest time.Duration) (Answer, error) {
	c := debouncedOf(m)
	if c.resent && c.committed.IsZero() {
		// A host of an older version has committed the parent, so the message's order is not known. Let it run.
		return Answer{}, nil
	}
	name := []string{"debounce", m.Queue, m.Handler, m.Value, m.Order.Series}
	answer, err := updateJob(ctx, s, m, name, func(e *debounceEntry) (Answer, time.Duration) {
		now := time.Now().UTC()
		repaired := e.repair(now, wait)
		answer, keep := e.decide(c, now, wait, longest)
		if repaired && keep == 0 {
			keep = wait + keepWaiting
		}
		if keep > 0 && e.Ahead.After(now) { // a broker may hold the earlier messages until its clock has reached their times
			keep += min(e.Ahead.Sub(now), keepWaiting)
		}
		return answer, keep
	})
	if errors.Is(err, drivers.ErrQuota) {
		// Let the message run without an entry, because a full broker can only drain if messages run.
		return Answer{Full: true}, nil
	}
	return answer, err
}

// repair takes from the entry what a clock has put into the future. It reports whether the entry has changed.
func (e *debounceEntry) repair(now time.Time, wait time.Duration) (changed bool) {
	if clock.InFuture(e.Since, now) {
		e.Since = now
		changed = true
	}
	if due := now.Add(wait); clock.InFuture(e.Due, due) {
		e.Due = due
		changed = true
	}
	if !e.Doubted && e.fromFastClock(now) {
		e.Doubted = true
		changed = true
	}
	return changed
}

// fromFastClock reports whether the time of the entry's message cannot be trusted. On a broker without a sequence, the times order all
// messages. So there, a clock that is only a little ahead of this host's does not count.
func (e *debounceEntry) fromFastClock(now time.Time) bool {
	sent := clock.Later(e.Sent, e.Committed)
	return clock.InFuture(sent, now) && (e.Sequence != 0 || clock.InFuture(e.Noted, now) || sent.Sub(now) > time.Minute)
}

// byClocks reports whether only their times order c and the entry's message. The numbers of the series "id" begin with a time.
func (e *debounceEntry) byClocks(c debounced) bool {
	return c.resent || e.Resent || c.Order.Series == "id" || (c.Order.Series == "" && !c.inSequence(e.place))
}

func (e *debounceEntry) decide(c debounced, now time.Time, wait, longest time.Duration) (Answer, time.Duration) {
	if e.Number == 0 && c.outlived(now) {
		return Answer{Into: c.ID, IntoTicket: c.Ticket}, 0
	}
	var keep time.Duration
	changed := e.see(&c)
	if changed {
		keep = wait + keepWaiting
	}
	switch e.rank(c, now, wait) {
	case older:
		if changed && now.Before(e.Due) {
			// Do not merge yet: the newest message may still turn out to be a copy of an even older message.
			return Answer{Until: e.Due}, keep
		}
		return Answer{Into: e.ID, IntoTicket: e.Ticket, IntoTree: e.Tree, TellInbox: c.Once != nil && c.ID != e.ID && !e.hasStarted(c)}, keep
	case unordered:
		return until(e.Due, now), 0
	case newer:
		if c.Once != nil && !c.Unseen {
			return Answer{AskInbox: true}, 0
		}
		if !c.Starts && longest > 0 && !e.Since.IsZero() && now.Sub(e.Since) >= longest {
			// The key has waited for the longest time allowed. Record this message only when it starts. Otherwise, on a
			// busy key, each new message would displace the message that is about to start.
			return Answer{}, keep
		}
		e.ID = c.ID
		e.Ticket = c.Ticket
		e.Tree = c.Tree
		e.place = c.place
		if e.Ahead = clock.Later(e.Ahead, e.Sent); !e.Ahead.After(c.EnqueuedAt) {
			e.Ahead = time.Time{}
		}
		e.Sent = c.EnqueuedAt.UTC()
		e.Noted = now
		e.Identity = c.identity
		e.Committed = c.committed
		e.Resent = c.resent
		e.Doubted = e.fromFastClock(now)
		e.postpone(now, wait, longest)
		keep = wait + keepWaiting
	}
	if c.Starts && !now.Before(e.Due) {
		e.Since = time.Time{}
		e.noteStart(c)
		return Answer{}, keepStarted
	}
	return until(e.Due, now), keep
}

// rank is how a message compares in age with the newest message of its key.
type rank int

const (
	older rank = iota + 1
	same
	newer
	unordered
)

func (e *debounceEntry) rank(c debounced, now time.Time, wait time.Duration) rank {
	notNewer := older
	if e.Doubted && e.byClocks(c) && !clock.InFuture(c.EnqueuedAt, now) {
		notNewer = unordered
	}
	switch {
	case e.Number == 0:
		return newer
	case c.Once == nil && c.isCopy && c.identity == e.Identity && c.EnqueuedAt.After(e.Sent):
		return older // the handler has no inbox that would stop the second run, so the later copy is merged
	case c.Number == e.Number:
		return same
	case c.resent || e.Resent: // The number of a resent message says only when it was sent again, so compare the commit times.
		if cmp.Or(c.committed, c.EnqueuedAt).After(cmp.Or(e.Committed, e.Sent)) {
			return newer
		}
		return notNewer
	case c.compare(e.place) > 0:
		return newer
	case c.isCopy || !e.precedes(c) || e.followsStep(c, now, wait):
		return notNewer
	}
	return unordered
}

// precedes reports whether the times say that the entry's message was sent before c, whatever their numbers say.
func (e *debounceEntry) precedes(c debounced) bool {
	later := c.EnqueuedAt.Sub(e.Sent)
	if c.inSequence(e.place) { // such a broker takes the time when it stores the message
		return later > 0
	}
	return later >= renumbered || (later >= renumberedSeen && !e.Noted.IsZero() && c.EnqueuedAt.After(e.Noted))
}

// followsStep reports whether c has the later time only because the clock was set back before the entry's message. The other
// explanation is a restore, after which c would be the newer message, and would have the present time.
func (e *debounceEntry) followsStep(c debounced, now time.Time, wait time.Duration) bool {
	if clock.InFuture(c.EnqueuedAt, now) {
		return !clock.InFuture(e.Sent, now) && !clock.InFuture(e.Sent, e.Noted) // otherwise the broker's clock may just be ahead
	}
	return !c.EnqueuedAt.After(e.Ahead) && !clock.InFuture(e.Ahead, now.Add(wait))
}

func (e *debounceEntry) postpone(now time.Time, wait, longest time.Duration) {
	if e.Since.IsZero() {
		e.Since = now
	}
	e.Due = now.Add(wait)
	if latest := e.Since.Add(longest); longest > 0 && latest.Before(e.Due) {
		e.Due = latest
	}
}
