package merge

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

// renumbered: a message that was sent so much later than one with a higher number is not older. Its broker has begun to
// count from 1 again, for example after a restore.
const renumbered = time.Minute

// newest is the entry of a debounced key: the latest of its messages that any host has seen.
type newest struct {
	owned
	ID     string    `json:"id"`
	Ticket string    `json:"ticket,omitempty"`
	Number uint64    `json:"n"`
	Sent   time.Time `json:"sent"`
	Due    time.Time `json:"due"`
	Since  time.Time `json:"since,omitzero"` // the first arrival since the last start

	// These are for messages that may come twice; see copies.go.
	Identity  uint64     `json:"identity,omitempty"`
	Committed time.Time  `json:"committed,omitzero"`
	Resent    bool       `json:"resent,omitempty"`
	Seen      []sighting `json:"seen,omitempty"` // by their numbers
}

// Debounce lets only the newest message of a key run, once no newer one has arrived for the time wait. Unless longest is
// 0, newer ones delay a run by no more than that.
//
// Messages whose order is not known are never merged into each other, because either could be the last change.
func (s *Store) Debounce(ctx context.Context, m Message, wait, longest time.Duration) (Answer, error) {
	c := changeOf(m)
	if c.resent && c.committed.IsZero() { // an older host has committed it, at a time that is not known
		return Answer{}, nil
	}
	name := []string{"debounce", m.Queue, m.Handler, m.Value, m.Order.Series}
	answer, err := updateJob(ctx, s, m, name, func(e *newest) (Answer, time.Duration) {
		return e.decide(c, time.Now().UTC(), wait, longest)
	})
	if errors.Is(err, drivers.ErrQuota) { // a full broker must drain
		return Answer{Full: true}, nil
	}
	return answer, err
}

func (e *newest) decide(c change, now time.Time, wait, longest time.Duration) (Answer, time.Duration) {
	if e.Number == 0 && c.outlived(now) {
		return Answer{Into: c.ID, IntoTicket: c.Ticket}, 0
	}
	var keep time.Duration
	news := e.see(&c)
	if news {
		keep = wait + keepWaiting
	}
	switch e.rank(c) {
	case older:
		if news && now.Before(e.Due) { // the newest may yet turn out to be a copy of a still older one
			return Answer{Until: e.Due}, keep
		}
		return Answer{Into: e.ID, IntoTicket: e.Ticket, TellInbox: c.Once != nil && c.ID != e.ID && !e.hasStarted(c)}, keep
	case unordered:
		return until(e.Due, now), 0
	case newer:
		if c.Once != nil && !c.Unseen {
			return Answer{AskInbox: true}, 0
		}
		if !c.Starts && longest > 0 && !e.Since.IsZero() && now.Sub(e.Since) >= longest {
			// It is noted when it starts. Otherwise, on a busy key, each would displace the one that is about to start.
			return Answer{}, keep
		}
		e.ID, e.Ticket, e.Number, e.Sent = c.ID, c.Ticket, c.number, c.EnqueuedAt.UTC()
		e.Identity, e.Committed, e.Resent = c.identity, c.committed, c.resent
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

// rank is how a message compares with the newest one.
type rank int

const (
	older rank = iota + 1
	same
	newer
	unordered
)

func (e *newest) rank(c change) rank {
	switch {
	case e.Number == 0:
		return newer
	case c.Once == nil && c.isCopy && c.identity == e.Identity && c.EnqueuedAt.After(e.Sent):
		return older // no inbox keeps both copies from running
	case c.number == e.Number:
		return same
	case c.resent || e.Resent: // its number says only when it was sent again
		if cmp.Or(c.committed, c.EnqueuedAt).After(cmp.Or(e.Committed, e.Sent)) {
			return newer
		}
		return older
	case c.number > e.Number:
		return newer
	case c.isCopy || c.EnqueuedAt.Sub(e.Sent) < renumbered:
		return older
	}
	return unordered
}

func (e *newest) postpone(now time.Time, wait, longest time.Duration) {
	if e.Since.IsZero() {
		e.Since = now
	}
	e.Due = now.Add(wait)
	if latest := e.Since.Add(longest); longest > 0 && latest.Before(e.Due) {
		e.Due = latest
	}
}
