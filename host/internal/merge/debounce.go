package merge

import (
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
	ID     string    `json:"id"`
	Number uint64    `json:"n"`
	Sent   time.Time `json:"sent"`
	Due    time.Time `json:"due"`
	Since  time.Time `json:"since,omitzero"` // the first arrival since the last start
}

// Debounce lets only the newest message of a key run, once no newer one has arrived for the time wait. Unless longest is
// 0, newer ones delay a run by no more than that.
//
// Messages whose order is not known are never merged into each other, because either could be the last change.
func (s *Store) Debounce(ctx context.Context, m Message, wait, longest time.Duration) (Answer, error) {
	number := m.Order.Number
	if m.Order.Series == "" {
		number = uint64(max(1, m.EnqueuedAt.UnixNano()))
	}
	key := digest("debounce", m.Queue, m.Handler, m.Value, m.Order.Series)
	answer, err := update(ctx, s, key, m.Starts, func(e *newest) (Answer, time.Duration) {
		switch now := time.Now().UTC(); {
		case number < e.Number && m.EnqueuedAt.Sub(e.Sent) < renumbered:
			return Answer{Into: e.ID}, 0
		case number == e.Number && m.Starts && !now.Before(e.Due):
			e.Since = time.Time{}
			return Answer{}, keepStarted
		case number <= e.Number:
			return until(e.Due, now), 0
		case !m.Starts && longest > 0 && !e.Since.IsZero() && now.Sub(e.Since) >= longest:
			// It is noted when it starts. Otherwise, on a busy key, each would displace the one that is about to start.
			return Answer{}, 0
		default:
			e.ID, e.Number, e.Sent = m.ID, number, m.EnqueuedAt.UTC()
			e.postpone(now, wait, longest)
			if m.Starts && !now.Before(e.Due) {
				e.Since = time.Time{}
				return Answer{}, keepStarted
			}
			return until(e.Due, now), wait + keepWaiting
		}
	})
	if errors.Is(err, drivers.ErrQuota) { // a full broker must drain
		return Answer{Full: true}, nil
	}
	return answer, err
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
