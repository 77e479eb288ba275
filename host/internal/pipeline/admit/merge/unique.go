package merge

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
)

// A host cannot look into a queue to find the duplicates of a unique message. So the first message of a key is put back
// to the broker for a moment. On most brokers it then returns behind all messages that were sent before, so the hosts
// receive and merge those messages while the first one waits. On the other brokers it may overtake them. But these
// brokers tell when they accepted each message, so a late message can be compared with the start of the run.
const (
	// firstWait is the delay with which the first message of a key is put back.
	firstWait = time.Second
	// window is for how long after a message began to wait other messages are merged into it at once. Later messages
	// wait themselves, because the waiting message may have been lost. window is also how far the clocks of hosts may
	// differ.
	window = clock.Tolerance
	// maxListed bounds the lists of messages in an entry. A message that is dropped from a list is treated as a new
	// message.
	maxListed = 256
	// maxBegun is how many of a key's latest runs the key's entry lists. Earlier runs are found in the handler's inbox.
	maxBegun = 32
)

// uniqueEntry is the bucket entry of a unique key. Its lists hold fingerprints of messages.
type uniqueEntry struct {
	owned
	// Waiting has the messages that were put back; the first one to start runs for all of them.
	Waiting      []uint64  `json:"waiting,omitempty"`
	Latest       string    `json:"latest,omitempty"` // the id of the newest waiting message
	LatestTicket string    `json:"latest_ticket,omitempty"`
	LatestTree   string    `json:"latest_tree,omitempty"`
	Open         time.Time `json:"open,omitzero"` // until when other messages are merged into the newest waiting message
	Due          time.Time `json:"due,omitzero"`
	// Merged counts the merges, so that each merge writes the entry. Only a successful write proves that the entry was
	// current, and so that the waiting message has not started yet.
	Merged uint64 `json:"merged,omitempty"`

	// Started is when the last run began. If the broker's clock may be far behind, the time is set earlier by that lag.
	Started      time.Time `json:"started,omitzero"`
	Setting      time.Time `json:"setting,omitzero"` // of the clock at that start, with SameClock; older hosts drop it
	RunnerPlace  place     `json:"place,omitzero"`   // older hosts drop it
	Runner       uint64    `json:"runner,omitempty"`
	RunnerID     string    `json:"id,omitempty"`
	RunnerTicket string    `json:"ticket,omitempty"`
	RunnerTree   string    `json:"tree,omitempty"`
	Covered      []uint64  `json:"covered,omitempty"` // the messages that were waiting when a run started, and so need no run

	// Begun has fingerprints of the inbox keys of the latest runs. Such a run may commit at any time, and the inbox
	// then skips all copies of its message. So nothing may be merged into these copies.
	Begun []uint64 `json:"begun,omitempty"`
	Freed uint64   `json:"freed,omitempty"` // the token of the last cancellation that has reset this entry
}

// UniqueMessage is a message whose handler has the setting unique.
type UniqueMessage struct {
	Message
	// Begun is true if the message has run before. It then runs again to finish its own work, and no other message is
	// merged into it.
	Begun bool
	// Overtakes is true if the broker delivers a delayed message that is due before older messages
	// (drivers.Caps.DueFirst).
	Overtakes bool
	// SameClock is true if the message's broker runs inside this host, and so has the host's clock.
	SameClock bool
	// LastErasure is the time of the latest erasure of any customer. A message that was waiting then may never run.
	LastErasure time.Time

	lag time.Duration // how far the broker's clock can be behind this host's clock
	// setting is the wall time of the store's creation by the present clock, so it changes with each step of the clock, and with a
	// restart. It is zero without SameClock.
	setting time.Time
}

// ready returns when the message was sent, or when its producer's delay ended.
func (m UniqueMessage) ready() time.Time {
	if text, delayed := m.Headers.Get(abi.HeaderNotBefore); delayed {
		if due, err := drivers.ParseTime(text); err == nil && due.After(m.EnqueuedAt) {
			// An invalid header is ignored here, because the driver reports it.
			return due
		}
	}
	return m.EnqueuedAt
}

// Unique decides whether m runs, waits or is merged. m is merged only into a message with the same key whose run starts
// after m was ready.
func (s *Store) Unique(ctx context.Context, m UniqueMessage) (Answer, error) {
	if m.Overtakes && !m.SameClock {
		m.lag = s.lags.note(m.Queue, m.Delivery)
	}
	if m.SameClock {
		m.setting = clock.Rebased(s.created).UTC()
	}
	self := fingerprint(m.ID, strconv.FormatInt(m.EnqueuedAt.UnixMilli(), 10))
	var closed time.Time // the time after which no host merges other messages into m; zero unless m is listed as waiting
	var cancellation, freed uint64
	decide := func(e *uniqueEntry) (Answer, time.Duration) {
		now := time.Now().UTC()
		e.repair(m, now)
		if slices.Contains(e.Waiting, self) {
			closed = e.Open.Add(window)
		}
		if cancellation != 0 && cancellation != e.Freed {
			*e = uniqueEntry{Begun: e.Begun, Freed: cancellation}
		}
		freed = e.Freed
		return e.decide(m, self, now)
	}
	for {
		answer, err := updateJob(ctx, s, m.Message, []string{"unique", m.Queue, m.Handler, m.Value}, decide)
		if errors.Is(err, drivers.ErrQuota) { // Go on without an entry, because a full broker can only drain if messages run.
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

// repair forgets the times of a clock that was set back since. A message that was sent after the last start would seem older than that
// start, or would be merged into a message that waits for the old clock.
func (e *uniqueEntry) repair(m UniqueMessage, now time.Time) {
	if clock.InFuture(e.Started, now) || placeOf(m.Delivery).setBackSince(e.RunnerPlace) || m.setting.Sub(e.Setting).Abs() > time.Second {
		e.Started = time.Time{}
	}
	if clock.InFuture(clock.Later(e.Open, e.Due), now.Add(window)) {
		e.Open = time.Time{}
		e.Due = now
	}
}

// start records that the run of m begins. This run also covers all other waiting messages of the key.
func (e *uniqueEntry) start(m UniqueMessage, self uint64, now time.Time) {
	covered := without(append(e.Waiting, e.Covered...), self)
	*e = uniqueEntry{Started: now.Add(-max(0, m.lag-window)), Runner: self, RunnerID: m.ID, RunnerTicket: m.Ticket,
		RunnerTree: m.Tree, Covered: covered[:min(len(covered), maxListed)], Begun: e.Begun, Freed: e.Freed,
		Setting: m.setting, RunnerPlace: placeOf(m.Delivery)}
	e.noteBegun(m)
}

// runAlone lets m run without covering any other message. If the handler has an inbox, the start is recorded. The inbox
// may skip copies of m from then on, so no other message may be merged into these copies either.
func (e *uniqueEntry) runAlone(m UniqueMessage, self uint64) (Answer, time.Duration) {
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

func (e *uniqueEntry) noteBegun(m UniqueMessage) {
	if m.Once != nil {
		key := fingerprint(string(m.Once))
		e.Begun = append(without(e.Begun, key), key)
		e.Begun = e.Begun[max(0, len(e.Begun)-maxBegun):]
	}
}

func without(list []uint64, one uint64) []uint64 {
	return slices.DeleteFunc(list, func(other uint64) bool { return other == one })
}

func (e *uniqueEntry) decide(m UniqueMessage, self uint64, now time.Time) (Answer, time.Duration) {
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
		return Answer{Into: e.RunnerID, IntoTicket: e.RunnerTicket, IntoTree: e.RunnerTree}, 0
	case now.Before(e.Open) && e.Open.After(m.LastErasure.Add(2*window)): // one window is for the clocks
		if len(e.Waiting) == 1 && now.Before(e.Due) {
			// More duplicates may follow. Postpone the run, so that its later start time covers them too.
			e.Due = e.Open
		}
		e.Merged++
		return Answer{Into: e.Latest, IntoTicket: e.LatestTicket, IntoTree: e.LatestTree}, keepWaiting
	case m.Provisional:
		// Put the message back first. After a crash, a provisional message would return with another fingerprint, and
		// be merged into itself.
		return Answer{Until: now}, 0
	case m.Once != nil && !m.Unseen:
		return Answer{AskInbox: true}, 0
	}
	if len(e.Waiting) == 0 {
		e.Due = now.Add(firstWait)
	}
	// If the list is full, the oldest messages stay in it, because they return from the broker first.
	e.Waiting = append(e.Waiting[:min(len(e.Waiting), maxListed-1)], self)
	e.Latest = m.ID
	e.LatestTicket = m.Ticket
	e.LatestTree = m.Tree
	e.Open = now.Add(window)
	return Answer{Until: now.Add(firstWait)}, keepWaiting
}
