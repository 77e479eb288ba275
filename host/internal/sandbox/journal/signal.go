package journal

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/tape"
	"github.com/guesthand/guesthand/host/internal/store/cas"
)

// A signal is stored under two keys: one has its payload, and the other lists the messages that wait for it.
//
// A message waits as a delayed message at its broker, and the sender of the signal ends the delays of the listed messages.
// But some brokers cannot end a delay early, and the sender may die first. So the broker also delivers the message from
// time to time. The worker then reads the message's note, and runs the handler only if the signal has come or the wait is over.
const (
	payloadPart = 0
	waitersPart = 1
)

const (
	// signalTime is how long a signal is kept.
	signalTime = 30 * 24 * time.Hour
	// maxWaiters is the most messages that a signal wakes. Others find it when they come back.
	maxWaiters = 100
)

// signalRow returns the row of a signal. Its name does not depend on the secret, so that a wrong secret is noticed.
func (s *Store) signalRow(queue, name string) *row {
	return s.keys.Row(fmt.Sprintf("signal-%.16x", sha256.Sum256([]byte(queue+"\n"+name))))
}

// waiters is the list of the messages that wait for a signal.
type waiters struct {
	IDs []string
	// Enqueued helps a broker to find a message by its id. Released hosts leave it out.
	Enqueued map[string]time.Time `json:",omitempty"`
	Until    time.Time            // when the last wait ends
	// Owners distinguishes the waiting messages from others with the same ids. Released hosts drop this field.
	Owners map[string][]waiter `json:",omitempty"`
}

// waiter is one of the messages with an id.
type waiter struct {
	tape.Owner
	Enqueued int64 // Unix milliseconds
}

// Waiter stands for the messages with one id that have waited for a signal.
type Waiter struct {
	ID       string
	Enqueued time.Time // of the earliest of them; zero if that is not known
	known    []waiter
}

// Is reports whether a message with the id may be one of them.
func (w Waiter) Is(d *drivers.Delivery) bool {
	m := &Message{Delivery: d}
	return len(w.known) == 0 || slices.ContainsFunc(w.known, func(k waiter) bool {
		return m.sameSend(&k.Owner) && (k.Ticket != "" || (k.Enqueued == d.EnqueuedAt.UnixMilli() && m.is(&k.Owner)))
	})
}

// note says what a message waits for.
type note struct {
	Signal       []byte // the key of its payload
	Since, Until time.Time
	Delays       int         // of the message while it waits
	Owner        *tape.Owner `json:",omitempty"` // released hosts leave it out
}

// Signal stores a signal for the messages of a queue. It returns the ids of those that have waited for it since it was
// last sent.
func (s *Store) Signal(ctx context.Context, queue, name string, payload []byte) (ids []string, err error) {
	ids, _, err = s.SignalWithTimes(ctx, queue, name, payload)
	return ids, err
}

// SignalWithTimes is Signal, and also returns when the messages were enqueued, if that is known.
func (s *Store) SignalWithTimes(ctx context.Context, queue, name string, payload []byte) (
	ids []string, enqueued map[string]time.Time, err error) {
	w, err := s.signal(ctx, queue, name, payload)
	return w.IDs, w.Enqueued, err
}

// SignalWaiters is Signal with all that is known about the messages.
func (s *Store) SignalWaiters(ctx context.Context, queue, name string, payload []byte) (all []Waiter, err error) {
	w, err := s.signal(ctx, queue, name, payload)
	for _, id := range w.IDs {
		all = append(all, Waiter{id, w.Enqueued[id], w.Owners[id]})
	}
	return all, err
}

func (s *Store) signal(ctx context.Context, queue, name string, payload []byte) (w waiters, err error) {
	if name == "" || len(name) > abi.MaxSignalName {
		return waiters{}, fmt.Errorf("%w: the name of a signal has 1 to %d bytes, not %d", drivers.ErrInvalid, abi.MaxSignalName, len(name))
	}
	if len(payload) > abi.MaxSignal {
		return waiters{}, fmt.Errorf("%w: the payload of a signal has at most %d bytes, not %d", drivers.ErrInvalid, abi.MaxSignal, len(payload))
	}
	r := s.signalRow(queue, name)
	if err := s.bucket.Put(ctx, r.Key(payloadPart), r.Seal(payloadPart, payload, true, true), signalTime); err != nil {
		return waiters{}, err
	}
	if _, err = s.readHint(ctx, r.Key(waitersPart), &w); err == nil {
		err = s.bucket.Delete(ctx, r.Key(waitersPart))
	}
	if isNewer(err) { // the signal is stored, and the messages find it when they come back
		s.log.Warn("could not wake the messages that wait for a signal", logkey.Error, err)
		return waiters{}, nil
	}
	if errors.Is(err, drivers.ErrNotFound) {
		return waiters{}, nil
	}
	return w, err
}

// readHint decodes a list of waiters or a note. Both only save time, so a damaged one counts as empty.
func (s *Store) readHint(ctx context.Context, key []byte, v any) (text []byte, err error) {
	text, err = s.bucket.Get(ctx, key)
	if err == nil {
		err = stored.Check("key "+string(key), text, plainFormat)
	}
	if err == nil && json.Unmarshal(text, v) != nil {
		s.log.Warn("ignoring a damaged value in the bucket of the journals", "key", string(key))
	}
	return text, err
}

// Signal implements engine.Journal.
func (j *Journal) Signal(ctx context.Context, name string) ([]byte, error) {
	r := j.store.signalRow(j.m.Queue, name)
	part, err := j.store.bucket.Get(ctx, r.Key(payloadPart))
	if err != nil {
		return nil, err
	}
	payload, err := r.Open(payloadPart, part)
	if isNewer(err) { // another host may be able to read it
		return nil, fmt.Errorf("signal %q: %w", name, err)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %q: %w", engine.ErrBadSignal, name, err)
	}
	return payload.Text, nil
}

// Await notes that the message is about to be delayed, because it waits for a signal.
func (j *Journal) Await(ctx context.Context, name string, timeout time.Duration) error {
	r, now := j.store.signalRow(j.m.Queue, name), time.Now()
	n := note{Signal: r.Key(payloadPart), Since: now, Until: now.Add(timeout), Delays: j.m.Carry.Delays + 1, Owner: j.m.owner()}
	text, err := json.Marshal(n)
	if err != nil {
		return err
	}
	if err := j.store.bucket.Put(ctx, j.noteKey(), text, timeout); err != nil {
		return err
	}
	window := 10 * time.Millisecond
	backoff := func(int) error { // only one of the runs that try at the same time succeeds
		if !clock.Sleep(ctx, rand.N(window)) {
			return ctx.Err()
		}
		window = min(2*window, time.Second)
		return nil
	}
	return cas.Retry(backoff, func() error { return j.store.addWaiter(ctx, r.Key(waitersPart), j.m, n.Until) })
}

// addWaiter adds a message to a list. The error is cas.ErrConflict if another run changed the list first.
func (s *Store) addWaiter(ctx context.Context, key []byte, m *Message, until time.Time) error {
	w := waiters{Enqueued: map[string]time.Time{}, Owners: map[string][]waiter{}}
	old, err := s.readHint(ctx, key, &w)
	if isNewer(err) { // the message finds the signal when it comes back
		s.log.Warn("could not note that a message waits for a signal", logkey.ID, m.ID, logkey.Error, err)
		return nil
	}
	first := errors.Is(err, drivers.ErrNotFound)
	if err != nil && !first {
		return err
	}
	if !w.add(m) {
		return nil
	}
	w.Until = clock.Later(w.Until, until)
	text, err := json.Marshal(w)
	if err != nil {
		return err
	}
	if !first && old == nil { // the key exists, with an empty value
		old = []byte{}
	}
	return s.swap(ctx, key, old, text, max(time.Until(w.Until), time.Second))
}

// add returns false if the list is full.
func (w *waiters) add(m *Message) bool {
	own := waiter{*m.owner(), m.EnqueuedAt.UnixMilli()}
	// If a released host has listed the id, nothing tells its message from others.
	unknown := slices.Contains(w.IDs, m.ID) && len(w.Owners[m.ID]) == 0
	if !unknown && !slices.Contains(w.Owners[m.ID], own) {
		w.Owners[m.ID] = append(w.Owners[m.ID], own)
	}
	w.IDs = append(slices.DeleteFunc(w.IDs, func(other string) bool { return other == m.ID }), m.ID)
	if at, listed := w.Enqueued[m.ID]; !listed || m.EnqueuedAt.Before(at) {
		w.Enqueued[m.ID] = m.EnqueuedAt
	}
	n := 0
	for _, id := range w.IDs {
		n += max(1, len(w.Owners[id]))
	}
	return n <= maxWaiters
}

// Waits returns how long a message has waited for a signal that has not come, and how long it still may. If left is 0,
// the message should run.
func (s *Store) Waits(ctx context.Context, m *Message) (waited, left time.Duration, err error) {
	n, err := s.noteOf(ctx, m)
	if errors.Is(err, drivers.ErrNotFound) {
		return 0, 0, nil
	}
	if err != nil || n.Delays != m.Carry.Delays {
		return 0, 0, err
	}
	part, err := s.bucket.Get(ctx, n.Signal)
	if err == nil && s.keys.Lacks(part) {
		return 0, 0, fmt.Errorf("its signal: %w", tape.ErrOtherKey)
	}
	if !errors.Is(err, drivers.ErrNotFound) {
		return 0, 0, err
	}
	return time.Since(n.Since), max(0, time.Until(n.Until)), nil
}

// noteOf returns what a message has waited for last, or drivers.ErrNotFound.
func (s *Store) noteOf(ctx context.Context, m *Message) (note, error) {
	for _, key := range m.names("waits") {
		var n note
		_, err := s.readHint(ctx, []byte(key), &n)
		if !errors.Is(err, drivers.ErrNotFound) && (err != nil || n.Owner == nil || m.is(n.Owner)) {
			return n, err
		}
	}
	return note{}, drivers.ErrNotFound
}
