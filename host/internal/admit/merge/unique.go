package merge

import (
	"context"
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
	// be gone. It is also how far the clocks of hosts may differ.
	window = 5 * time.Second
	// maxListed bounds the lists of an entry. A message that falls out of one counts as new.
	maxListed = 256
	// maxBegun is how many of a key's latest runs its entry names. The inbox knows the earlier ones.
	maxBegun = 32
)

// gathering is the entry of a unique key. Its lists hold fingerprints of messages.
type gathering struct {
	owned
	Waiting      []uint64  `json:"waiting,omitempty"` // the first of them to start stands for all
	Latest       string    `json:"latest,omitempty"`  // the id of the last of them
	LatestTicket string    `json:"latest_ticket,omitempty"`
	Open         time.Time `json:"open,omitzero"` // the end of its window
	Due          time.Time `json:"due,omitzero"`
	// Merged makes each merge a write. Only a write proves that the entry was current, and that nothing has started.
	Merged uint64 `json:"merged,omitempty"`

	Started      time.Time `json:"started,omitzero"` // the last run; earlier if the broker's clock may be far behind
	Runner       uint64    `json:"runner,omitempty"`
	RunnerID     string    `json:"id,omitempty"`
	RunnerTicket string    `json:"ticket,omitempty"`
	Covered      []uint64  `json:"covered,omitempty"` // they waited when a run started

	// Begun has the inbox keys of the latest runs. Such a run may commit at any time, and the inbox then skips its copies.
	Begun []uint64 `json:"begun,omitempty"`
	Freed uint64   `json:"freed,omitempty"` // the token of the last cancellation that has emptied the entry
}

// UniqueMessage is a message of a handler with the key unique.
type UniqueMessage struct {
	Message
	// Begun is true if the message has run before. It then finishes its own work, and stands for no other.
	Begun bool
	// Overtakes is its broker's Caps.DueFirst.
	Overtakes bool
	// SameClock is true if its broker runs inside this host.
	SameClock bool

	lag time.Duration // how far the broker's clock can be behind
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
	if m.Overtakes && !m.SameClock {
		m.lag = s.lags.note(m.Queue, m.EnqueuedAt)
	}
	self := fingerprint(m.ID, strconv.FormatInt(m.EnqueuedAt.UnixMilli(), 10))
	var closed time.Time // from then on, no host merges others into this message
	var cancellation, freed uint64
	decide := func(e *gathering) (Answer, time.Duration) {
		if slices.Contains(e.Waiting, self) {
			closed = e.Open.Add(window)
		}
		if cancellation != 0 && cancellation != e.Freed {
			*e = gathering{Begun: e.Begun, Freed: cancellation}
		}
		freed = e.Freed
		return e.decide(m, self, time.Now().UTC())
	}
	for {
		answer, err := updateJob(ctx, s, m.Message, []string{"unique", m.Queue, m.Handler, m.Value}, decide)
		if errors.Is(err, drivers.ErrQuota) { // a full broker must drain
			return Answer{Until: until(closed, time.Now()).Until, Full: true}, nil
		}
		if err != nil || answer.Into == "" {
			return answer, err
		}
		if cancellation, err = s.cancelled(ctx, m.Queue, m.Handler, answer.Into); err != nil {
			return Answer{}, err
		}
		if cancellation == 0 || cancellation == freed {
			return answer, nil
		}
	}
}

// start notes the run that stands for all messages that wait.
func (e *gathering) start(m UniqueMessage, self uint64, now time.Time) {
	covered := without(append(e.Waiting, e.Covered...), self)
	*e = gathering{Started: now.Add(-max(0, m.lag-window)), Runner: self, RunnerID: m.ID, RunnerTicket: m.Ticket,
		Covered: covered[:min(len(covered), maxListed)], Begun: e.Begun, Freed: e.Freed}
	e.noteBegun(m)
}

// runAlone is for a message that stands for no other. With an inbox, its copies can stand for none either from its start on.
func (e *gathering) runAlone(m UniqueMessage, self uint64) (Answer, time.Duration) {
	if m.Once == nil || !m.Starts {
		return Answer{}, 0
	}
	e.noteBegun(m)
	e.Waiting = without(e.Waiting, self)
	if e.Latest == m.ID {
		e.Open = time.Time{}
	}
	if len(e.Waiting) > 0 {
		return Answer{}, keepWaiting
	}
	return Answer{}, keepStarted
}

func (e *gathering) noteBegun(m UniqueMessage) {
	if m.Once != nil {
		key := fingerprint(string(m.Once))
		e.Begun = append(without(e.Begun, key), key)
		e.Begun = e.Begun[max(0, len(e.Begun)-maxBegun):]
	}
}

func without(list []uint64, one uint64) []uint64 {
	return slices.DeleteFunc(list, func(other uint64) bool { return other == one })
}

func (e *gathering) decide(m UniqueMessage, self uint64, now time.Time) (Answer, time.Duration) {
	waits := slices.Contains(e.Waiting, self)
	switch {
	case m.Once != nil && slices.Contains(e.Begun, fingerprint(string(m.Once))):
		return e.runAlone(m, self)
	case waits && m.Starts && !now.Before(e.Due):
		e.start(m, self, now)
		return Answer{}, keepStarted
	case waits:
		return until(e.Due, now), 0
	case m.Begun, e.Runner == self:
		return e.runAlone(m, self)
	case slices.Contains(e.Covered, self), m.Overtakes && !m.ready().Add(window).After(e.Started):
		return Answer{Into: e.RunnerID, IntoTicket: e.RunnerTicket}, 0
	case now.Before(e.Open):
		if len(e.Waiting) == 1 && now.Before(e.Due) { // more may follow, and a later start covers them by their time
			e.Due = e.Open
		}
		e.Merged++
		return Answer{Into: e.Latest, IntoTicket: e.LatestTicket}, keepWaiting
	case m.Provisional: // after a crash it would have another fingerprint, and be merged into itself
		return Answer{Until: now}, 0
	case m.Once != nil && !m.Unseen:
		return Answer{AskInbox: true}, 0
	}
	if len(e.Waiting) == 0 {
		e.Due = now.Add(firstWait)
	}
	// The oldest stay listed, because they return first.
	e.Waiting = append(e.Waiting[:min(len(e.Waiting), maxListed-1)], self)
	e.Latest, e.LatestTicket, e.Open = m.ID, m.Ticket, now.Add(window)
	return Answer{Until: now.Add(firstWait)}, keepWaiting
}
