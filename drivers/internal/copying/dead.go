package copying

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/records"
)

// Letter is a dead letter that ScanDead has received.
type Letter struct {
	*Message
	Dead drivers.DeadLetter
}

// NewLetter returns the dead letter in m. d is the record of the death. If it is nil the caller sets the reason, unless
// m is broken.
func NewLetter(m *Message, entry, queue string, d *Death) *Letter {
	h := m.Content.Headers()
	l := &Letter{Message: m, Dead: drivers.DeadLetter{
		Entry: entry, Queue: queue, ID: cmp.Or(records.IDOf(h), m.DefaultID), Job: records.JobOf(h), Headers: h,
		Tally: m.Packed.Carry().Tally, Errors: slices.Clone(m.Packed.Errors), Enqueued: m.enqueued(),
		Replays: h.Count(abi.HeaderReplays),
	}}
	l.Dead.Payload, _ = m.Content.Payload() // the raw body if it cannot be decoded
	for name := range h {
		if records.IsDeathHeader(name) {
			delete(h, name)
		}
	}
	switch {
	case d != nil:
		l.Dead.Reason, l.Dead.Outcome, l.Dead.Cause, l.Dead.Died = d.Reason, d.Outcome, d.Cause, d.Time
		l.Dead.Queue, l.Dead.Worker, l.Dead.Digest = d.Queue, d.Worker, d.Digest
	case m.Broken != nil:
		l.Dead.Reason = "unknown: " + m.Broken.Error()
	}
	return l
}

// ListDead implements drivers.DeadLetters. The list is a sample: the letters that the broker hands out.
func (q *Queue) ListDead(ctx context.Context, after string, limit int) ([]drivers.DeadLetter, error) {
	if limit < 1 {
		return nil, q.ClosedError()
	}
	var out []drivers.DeadLetter
	err := q.scanDead(ctx, func(l *Letter) (bool, bool) {
		if l.Dead.Entry > after {
			out = append(out, l.Dead)
		}
		return true, true // letters come in any order, and the caller continues after the last one of this list
	})
	slices.SortFunc(out, byEntry)
	return out[:min(len(out), limit)], Wrap(err, "dead letters of "+q.o.Name)
}

func byEntry(a, b drivers.DeadLetter) int { return cmp.Compare(a.Entry, b.Entry) }

// GetDead implements drivers.DeadLetters.
func (q *Queue) GetDead(ctx context.Context, entryOrID string) ([]drivers.DeadLetter, error) {
	var out []drivers.DeadLetter
	err := q.scanDead(ctx, func(l *Letter) (bool, bool) {
		if l.Dead.Entry == entryOrID {
			out = []drivers.DeadLetter{l.Dead}
			return true, false
		}
		if l.Dead.ID == entryOrID {
			out = append(out, l.Dead)
		}
		return true, true
	})
	if err == nil && len(out) == 0 {
		err = fmt.Errorf("%q: %w", entryOrID, drivers.ErrNotFound)
	}
	slices.SortFunc(out, byEntry)
	return out, Wrap(err, "dead letter of "+q.o.Name)
}

// ReplayDead implements drivers.DeadLetters.
func (q *Queue) ReplayDead(ctx context.Context, entry string) error {
	return q.removeDead(ctx, entry, func(l *Letter) error {
		out, err := q.b.Replay(l)
		if err != nil {
			return err
		}
		q.publish(ctx, []*Outgoing{out})
		return out.Err
	})
}

// DropDead implements drivers.DeadLetters.
func (q *Queue) DropDead(ctx context.Context, entry string) error {
	return q.removeDead(ctx, entry, func(*Letter) error { return nil })
}

// removeDead calls first with the dead letter of that entry, then deletes the letter.
func (q *Queue) removeDead(ctx context.Context, entry string, first func(*Letter) error) error {
	found := false
	var failed error
	err := q.scanDead(ctx, func(l *Letter) (bool, bool) {
		if l.Dead.Entry != entry {
			return true, true
		}
		found = true
		if failed = first(l); failed == nil {
			failed = q.b.DeleteDead(ctx, l)
		}
		return failed != nil, false
	})
	if err == nil && !found {
		err = fmt.Errorf("%q: %w", entry, drivers.ErrNotFound)
	}
	return Wrap(errors.Join(err, failed), "dead letter of "+q.o.Name)
}

func (q *Queue) scanDead(ctx context.Context, see func(*Letter) (keep, more bool)) error {
	if err := q.ClosedError(); err != nil {
		return err
	}
	q.scanning.Lock()
	defer q.scanning.Unlock()
	return q.b.ScanDead(ctx, see)
}
