package peers

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
)

// Becoming a dead letter ends a message only until the letter is replayed. No ledger records a replay, and a dead
// letter is also gone after it was dropped or has expired. So a death counts as undone if its letter is gone, and the
// message is found at the broker or on a host.

// transitTime is how long a message may be on its way from the broker to a host. During that time, neither of them
// lists the message.
const transitTime = 500 * time.Millisecond

// death identifies the run that made a message a dead letter.
type death struct {
	queue    string
	attempt  int
	finished int64
}

func deathOf(r *ledger.Row) death { return death{r.Queue, r.Attempt, r.Finished.UnixNano()} }

// undone has the deaths of one message that a wait has found to be undone. Searching for a dead letter may read all of
// them, so a wait searches only once for each death.
type undone map[death]bool

// end returns the run that ended a message, given its last run on some host. It returns nil if the message has not
// ended.
func (u undone) end(ctx context.Context, l Lookup, r *ledger.Row) (*ledger.Row, error) {
	switch {
	case r == nil || !r.Final() || u[deathOf(r)] && r.Settlement == ledger.DeadLettered:
		return nil, nil
	case r.Settlement != ledger.DeadLettered:
		return r, nil
	}
	gone, err := l.letterGone(ctx, r, "")
	if err != nil {
		return nil, err
	}
	if !gone {
		return r, nil
	}
	u[deathOf(r)] = true
	if again, err := l.waitsAgain(ctx, r, ""); again || err != nil {
		return nil, err
	}
	// The letter was dropped, unless the message has already run again, possibly on another host.
	last, err := l.AllRuns(ctx, ledger.Filter{ID: r.ID, Queue: r.Queue, Limit: 1})
	if err != nil {
		return nil, err
	}
	if len(last.Items) == 0 || lastAttemptFirst(last.Items[0], *r) >= 0 {
		return r, nil
	}
	return u.end(ctx, l, &last.Items[0])
}

// letterGone reports whether a message that died is known to have no dead letter. ticket may be "".
func (l Lookup) letterGone(ctx context.Context, r *ledger.Row, ticket string) (bool, error) {
	if _, configured := l.Config().Queues[r.Queue]; !configured {
		return false, nil
	}
	q, err := l.Queue(ctx, r.Queue)
	if err != nil {
		return false, err
	}
	letters, ok := q.(drivers.DeadLetters)
	if !ok || !q.Info().Caps.BrowseDead {
		// Without browsing, a search would have to receive the letters, and could miss this letter.
		return false, nil
	}
	found, err := letters.GetDead(ctx, r.ID)
	if err != nil && !errors.Is(err, drivers.ErrNotFound) {
		return false, err
	}
	return !slices.ContainsFunc(found, func(letter drivers.DeadLetter) bool {
		own, _ := letter.Headers.Get(abi.HeaderTicket)
		return ticket == "" || own == ticket
	}), nil
}

// waitsAgain reports whether a message that died is now held by a host, or waits at the broker. ticket may be "".
func (l Lookup) waitsAgain(ctx context.Context, r *ledger.Row, ticket string) (bool, error) {
	f := ledger.Filter{ID: r.ID, Queue: r.Queue}
	// Ignore the run that died, which its host lists as running until it is settled.
	later := func(w worker.Waiting) bool {
		other := ticket != "" && (w.Job != r.Job || (w.Ticket != "" && w.Ticket != ticket))
		return !other && (w.Why != worker.WhyRunning || w.Attempt > r.Attempt)
	}
	all, err := l.AllWaiting(ctx, f)
	if found := slices.ContainsFunc(all.Items, later); found || err != nil {
		return found, err
	}
	if !clock.Sleep(ctx, transitTime) {
		return false, ctx.Err()
	}
	all, err = l.allKnown(ctx, f)
	return slices.ContainsFunc(all.Items, later), err
}
