package merge

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"strconv"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
)

// A host cannot look into a queue. So the first message of a key returns to the broker for a moment. On most brokers it
// then stands behind all that were sent before, and hosts meet those while it waits. On the others it may overtake them,
// but these brokers tell when they accepted each message.
const (
	// firstWait is that moment.
	firstWait = time.Second
	// window is how long other messages are merged at once into one that waits. Later ones wait beside it, because it may
	// have been cancelled. It is also how far the clocks of hosts and broker may differ.
	window = 5 * time.Second
	// maxListed bounds the lists of an entry. A message that falls out of one counts as new.
	maxListed = 256
)

// gathering is the entry of a unique key. Its lists hold fingerprints of messages.
type gathering struct {
	Waiting []uint64  `json:"waiting,omitempty"` // the first of them to start stands for all
	Latest  string    `json:"latest,omitempty"`  // the id of the last of them
	Open    time.Time `json:"open,omitzero"`     // the end of its window
	Due     time.Time `json:"due,omitzero"`
	// Merged makes each merge a write. Only a write proves that the entry was current, and that nothing has started.
	Merged uint64 `json:"merged,omitempty"`

	Started  time.Time `json:"started,omitzero"` // the last run
	Runner   uint64    `json:"runner,omitempty"`
	RunnerID string    `json:"id,omitempty"`
	Covered  []uint64  `json:"covered,omitempty"` // they waited when a run started
}

// UniqueMessage is a message of a handler with the key unique.
type UniqueMessage struct {
	Message
	// Begun is true if the message has run before. It then finishes its own work, and stands for no other.
	Begun bool
	// Overtakes is its broker's Caps.DueFirst.
	Overtakes bool
}

// ready returns when the message was sent, or when its producer's delay ended.
func (m UniqueMessage) ready() time.Time {
	if text, delayed := m.Headers.Get(abi.HeaderNotBefore); delayed {
		if due, err := drivers.ParseTime(text); err == nil && due.After(m.EnqueuedAt) { // the driver reports a bad one
			return due
		}
	}
	return m.EnqueuedAt
}

// Unique merges a message into one of the same key that starts after this one was ready.
func (s *Store) Unique(ctx context.Context, m UniqueMessage) (Answer, error) {
	self := binary.BigEndian.Uint64(digest(m.ID, strconv.FormatInt(m.EnqueuedAt.UnixMilli(), 10)))
	var closed time.Time // from then on, no host merges others into this message
	key := digest("unique", m.Queue, m.Handler, m.Value)
	answer, err := update(ctx, s, key, m.Starts, func(e *gathering) (Answer, time.Duration) {
		if slices.Contains(e.Waiting, self) {
			closed = e.Open.Add(window)
		}
		return e.decide(m, self, time.Now().UTC())
	})
	if errors.Is(err, drivers.ErrQuota) { // a full broker must drain
		return Answer{Until: until(closed, time.Now()).Until, Full: true}, nil
	}
	return answer, err
}

func (e *gathering) decide(m UniqueMessage, self uint64, now time.Time) (Answer, time.Duration) {
	waits := slices.Contains(e.Waiting, self)
	switch {
	case waits && m.Starts && !now.Before(e.Due):
		covered := slices.DeleteFunc(append(e.Waiting, e.Covered...), func(other uint64) bool { return other == self })
		*e = gathering{Started: now, Runner: self, RunnerID: m.ID, Covered: covered[:min(len(covered), maxListed)]}
		return Answer{}, keepStarted
	case waits:
		return until(e.Due, now), 0
	case m.Begun, e.Runner == self:
		return Answer{}, 0
	case slices.Contains(e.Covered, self), m.Overtakes && !m.ready().Add(window).After(e.Started):
		return Answer{Into: e.RunnerID}, 0
	case now.Before(e.Open):
		if len(e.Waiting) == 1 && now.Before(e.Due) { // more may follow, and a later start covers them by their time
			e.Due = e.Open
		}
		e.Merged++
		return Answer{Into: e.Latest}, keepWaiting
	case m.Provisional: // after a crash it would have another fingerprint, and be merged into itself
		return Answer{Until: now}, 0
	}
	if len(e.Waiting) == 0 {
		e.Due = now.Add(firstWait)
	}
	// The oldest stay listed, because they return first.
	e.Waiting = append(e.Waiting[:min(len(e.Waiting), maxListed-1)], self)
	e.Latest, e.Open = m.ID, now.Add(window)
	return Answer{Until: now.Add(firstWait)}, keepWaiting
}
