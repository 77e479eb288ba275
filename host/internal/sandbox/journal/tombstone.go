package journal

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/sandbox/tape"
	"github.com/guesthand/guesthand/host/internal/store/cas"
)

// A replay changes the time of a message, and with it the name of its journal. So a dead letter has a tombstone: a value with that
// name, under a key without the time. Dead letters with the same id and payload have the same key. The latest one is
// there, where released hosts look. The earlier ones are in a list beside it.

const (
	// tombstoneTime is how long the store remembers that a dead letter had a journal, after the journal has expired.
	tombstoneTime = 365 * 24 * time.Hour
	// maxEarlier is the most names in the list of earlier tombstones. Every broker takes a value of this size.
	maxEarlier = 10_000
)

func tombstoneOf(m *Message) []byte { return []byte(nameOf("dead", m, 0)) }
func earlierOf(m *Message) []byte   { return []byte(nameOf("dead before", m, 0)) }

// earlier names the journals that have had a tombstone before the latest one, the oldest first.
type earlier struct {
	Names []string `json:"names"`
}

// plain reads a value that is not encrypted. It is nil if there is none.
func (s *Store) plain(ctx context.Context, key []byte) ([]byte, error) {
	text, err := s.get(ctx, key)
	if errors.Is(err, drivers.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return text, stored.Check("key "+string(key), text, plainFormat)
}

// swap replaces the value old, which is nil if the key had none. The error is cas.ErrConflict if another host has
// changed the value meanwhile.
func (s *Store) swap(ctx context.Context, key, old, value []byte, ttl time.Duration) error {
	b, ok := s.bucket.(cas.Bucket)
	if !ok {
		b = createOnly{s.bucket}
	}
	return cas.Swap(ctx, b, key, old, value, ttl)
}

// createOnly is a bucket that lacks the optional drivers.Replacer. A swap then works only for a key that has no value yet.
type createOnly struct{ drivers.Bucket }

// Replace implements drivers.Replacer.
func (createOnly) Replace(context.Context, []byte, []byte, []byte, time.Duration) error {
	return drivers.ErrUnsupported
}

func (s *Store) earlier(ctx context.Context, m *Message) (names []string, text []byte, err error) {
	if text, err = s.plain(ctx, earlierOf(m)); text == nil || err != nil {
		return nil, nil, err
	}
	var list earlier
	if err := json.Unmarshal(text, &list); err != nil {
		return nil, nil, fmt.Errorf("key %s: %w", earlierOf(m), err)
	}
	return list.Names, text, nil
}

// changeEarlier takes names out of the list, and adds others at its end.
func (s *Store) changeEarlier(ctx context.Context, m *Message, remove []string, add ...string) error {
	return cas.Retry(cas.Immediately, func() error {
		before, old, err := s.earlier(ctx, m)
		if err != nil {
			return err
		}
		names := slices.DeleteFunc(slices.Clone(before), func(name string) bool { return slices.Contains(remove, name) })
		names = append(names, add...)
		if slices.Equal(names, before) {
			return nil
		}
		text, err := json.Marshal(earlier{names[max(0, len(names)-maxEarlier):]})
		if err != nil {
			return err
		}
		return s.swap(ctx, earlierOf(m), old, text, m.Keep+tombstoneTime)
	})
}

// tombstones returns the journals of all dead letters with a message's id and payload, the latest first.
func (s *Store) tombstones(ctx context.Context, m *Message) ([]string, error) {
	latest, err := s.plain(ctx, tombstoneOf(m)) // first, because a name is in the list before it leaves this key
	if err != nil {
		return nil, err
	}
	names, _, err := s.earlier(ctx, m)
	if latest != nil {
		names = append(names, string(latest))
	}
	slices.Reverse(names)
	return names, err
}

// findBuried reads the journal that a replayed message had as a dead letter. The result has no row if it had none.
//
// Without tickets, the dead letters of one job with the same id and payload are equal. Each replay then takes a journal that
// no other has taken.
func (s *Store) findBuried(ctx context.Context, m *Message) (reading, error) {
	r, err := s.findBuriedOf(ctx, m, m.sameSend)
	if r.row == nil && err == nil && m.Inbox { // it may have shared the journal of a copy
		return s.findBuriedOf(ctx, m, m.is)
	}
	return r, err
}

func (s *Store) findBuriedOf(ctx context.Context, m *Message, owns func(*tape.Owner) bool) (reading, error) {
	names, err := s.tombstones(ctx, m)
	if err != nil {
		return reading{}, err
	}
	var free, taken reading
	var unreadable error
	for _, name := range names {
		r, err := s.load(ctx, m, name, owns)
		if err == nil && r.parts == 0 {
			err = &BadError{"it has expired (durable.keep)"}
		}
		switch last := lastRun(r.steps); {
		case errors.Is(err, errOthers):
		case errors.As(err, new(*BadError)): // it may be another message's
			if unreadable == nil {
				unreadable = err
			}
		case err != nil:
			return r, err
		case last != nil && last.Tally.Prior == m.Carry.Prior && last.Owner != nil && *last.Owner == *m.owner():
			return r, nil
		case last != nil && last.Tally.Prior >= m.Carry.Prior:
			if taken.row == nil {
				taken = r
			}
		case free.row == nil:
			free = r
		}
	}
	switch {
	case free.row != nil:
		return free, nil
	case taken.row != nil: // by a copy of this replay
		return taken, nil
	}
	return reading{}, unreadable
}

// Bury lets a replay of the message's dead letter find the journal, if there is one. j is nil if the message did not run
// this time.
func (s *Store) Bury(ctx context.Context, m *Message, j *Journal) error {
	name, err := s.nameToBury(ctx, m, j)
	if name == "" {
		return err
	}
	return cas.Retry(cas.Immediately, func() error {
		latest, err := s.plain(ctx, tombstoneOf(m))
		if err == nil && latest != nil && string(latest) != name {
			err = s.changeEarlier(ctx, m, []string{name, string(latest)}, string(latest))
		}
		if err != nil {
			return err
		}
		return s.swap(ctx, tombstoneOf(m), latest, []byte(name), m.Keep+tombstoneTime)
	})
}

// nameToBury returns "" if the message has no journal, or one from before its last replay that it has not opened.
func (s *Store) nameToBury(ctx context.Context, m *Message, j *Journal) (string, error) {
	if j == nil {
		switch r, err := s.findOwn(ctx, m); {
		case errors.As(err, new(*BadError)), isNewer(err), err == nil && r.parts > 0: // the replay must not start again
			return r.row.Name, nil
		default:
			return "", err
		}
	}
	if !j.used {
		return "", nil
	}
	row := j.row()
	switch _, err := s.part(ctx, row, 0); {
	case errors.Is(err, drivers.ErrNotFound):
		return "", nil
	case err != nil && !errors.As(err, new(*BadError)):
		return "", err
	}
	return row.Name, nil
}

// expireTombstone lets a tombstone expire soon. Its dead letter was replayed and has ended, so nothing looks for that journal again.
func (s *Store) expireTombstone(ctx context.Context, m *Message, name string) error {
	latest, err := s.plain(ctx, tombstoneOf(m))
	if err == nil && string(latest) == name {
		err = s.swap(ctx, tombstoneOf(m), latest, latest, afterEnd)
	}
	if err != nil && !errors.Is(err, cas.ErrConflict) { // after a conflict, the tombstone belongs to a later dead letter
		return err
	}
	return s.changeEarlier(ctx, m, []string{name})
}

// Abandon makes a replay of a dead letter start from the beginning. Its journal expires by itself.
func (s *Store) Abandon(ctx context.Context, queue string, l drivers.DeadLetter) error {
	return s.abandon(ctx, queue, l, false)
}

func (s *Store) abandon(ctx context.Context, queue string, l drivers.DeadLetter, erase bool) error {
	m := &Message{Queue: queue, Max: math.MaxInt64, Delivery: &drivers.Delivery{ID: l.ID, Job: l.Job, Headers: l.Headers, Payload: l.Payload}}
	names, err := s.tombstones(ctx, m)
	if err != nil {
		return err
	}
	var own []string
	for _, name := range names {
		switch r, err := s.load(ctx, m, name, m.sameSend); {
		case errors.Is(err, errOthers):
		case err == nil, isNewer(err), errors.As(err, new(*BadError)):
			own = append(own, name)
			if !erase {
				continue
			}
			if err := s.erase(ctx, r); err != nil {
				return err
			}
		default:
			return err
		}
	}
	latest, err := s.plain(ctx, tombstoneOf(m))
	if err == nil && slices.Contains(own, string(latest)) {
		err = s.bucket.Delete(ctx, tombstoneOf(m))
	}
	if err != nil && !errors.Is(err, drivers.ErrNotFound) {
		return err
	}
	return s.changeEarlier(ctx, m, own)
}
