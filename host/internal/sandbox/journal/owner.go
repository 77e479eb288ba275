package journal

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/tape"
	"github.com/guesthand/guesthand/host/internal/store/tree"
)

// Released hosts name a journal after the queue, id, payload and millisecond of its message. Several messages can have all
// of these in common. The first of them gets that name, so that released hosts find its journal. Each run notes its message
// in the journal, and a message that finds another one there takes a longer name.

// errOthers is the answer of a journal that belongs to another message.
var errOthers = errors.New("the journal belongs to another message")

func (m *Message) owner() *tape.Owner {
	o := &tape.Owner{Job: m.Job, Series: m.Order.Series, Number: m.Order.Number}
	o.Ticket, _ = m.Headers.Get(abi.HeaderTicket)
	if p, follows := tree.PlaceOf(m.Headers); follows && o.Ticket == "" {
		o.Ticket = p.Mark
	}
	if o.Series == "" {
		o.Number = uint64(m.EnqueuedAt.UnixNano())
	}
	return o
}

// sameSend reports whether an owner may be this message, before or after a replay.
func (m *Message) sameSend(o *tape.Owner) bool {
	own := m.owner()
	return o.Job == own.Job && o.Ticket == own.Ticket
}

// is reports whether an owner of the same millisecond is this message.
func (m *Message) is(o *tape.Owner) bool {
	own := m.owner()
	switch {
	case m.Inbox:
		return o.Job == own.Job
	case !m.sameSend(o):
		return false
	}
	return own.Ticket != "" || o.Series != own.Series || o.Number == own.Number
}

// names returns the names that a value of this message can have, the shortest first. The order comes last, because on some
// brokers it changes with a crash.
func (m *Message) names(kind string) []string {
	at, o := m.EnqueuedAt.UnixMilli(), m.owner()
	if m.Inbox {
		o.Ticket = ""
	}
	send := fmt.Sprintf("%s %q %q", kind, o.Job, o.Ticket)
	names := []string{nameOf(kind, m, at), nameOf(send, m, at)}
	if o.Ticket == "" && !m.Inbox {
		names = append(names, nameOf(send+strconv.FormatUint(o.Number, 10), m, at))
	}
	return names
}

// ownerIn returns the first owner in some steps. It is nil if only released hosts have stored them.
func ownerIn(steps []engine.Step) *tape.Owner {
	for _, s := range steps {
		if s.Run != nil && s.Run.Owner != nil {
			return s.Run.Owner
		}
	}
	return nil
}

// reading is what a row holds.
type reading struct {
	row      *row
	steps    []engine.Step
	parts    int
	size     int64            // of all parts, bytes
	outdated *engine.RunStart // see from1
}

// findOwn reads the journal that the message has had since it was sent or replayed. If there is none, the result has no
// steps, and the row in which one can begin.
func (s *Store) findOwn(ctx context.Context, m *Message) (reading, error) {
	var free, bad, ownerless reading
	var unreadable error
	for _, name := range m.names("") {
		r, err := s.load(ctx, m, name, m.is)
		switch {
		case errors.Is(err, errOthers):
		case errors.As(err, new(*BadError)): // it may be another message's
			if unreadable == nil {
				bad, unreadable = r, err
			}
		case err != nil || ownerIn(r.steps) != nil:
			return r, err
		case len(r.steps) > 0: // a released host has stored it, and this message may have moved to a longer name
			ownerless = r
		case free.row == nil:
			free = r
		}
	}
	if ownerless.row != nil {
		return ownerless, nil
	}
	if unreadable != nil {
		return bad, unreadable
	}
	if free.row == nil {
		return free, errors.New("other messages have all names of its journal")
	}
	return free, nil
}

// giveWay is called if the first part could not be stored, because its key exists. If the stored part is another message's, the
// journal moves to its next name. Otherwise another run has this message, and the error is engine.ErrTaken.
func (j *Journal) giveWay(ctx context.Context) error {
	from, names := j.row(), j.m.names("")
	r, err := j.store.load(ctx, j.m, from.Name, j.m.is)
	if last := lastRun(r.steps); last != nil && last.Owner == nil && last.Digest != j.m.Digest && j.m.first() {
		err = errOthers // a released host has run another handler
	}
	if !errors.Is(err, errOthers) { // after another error, the next delivery reads the journal again
		return engine.ErrTaken
	}
	for i, name := range names[:len(names)-1] {
		if name == from.Name {
			return j.move(from, j.store.keys.Row(names[i+1]))
		}
	}
	return engine.ErrTaken
}

// move encrypts the waiting parts for another row.
func (j *Journal) move(from, to *row) error {
	for n, part := range j.waiting {
		p, err := from.Open(n, part)
		if err != nil {
			return err
		}
		j.waiting[n] = to.Seal(n, p.Text, p.First, p.Last)
	}
	j.named.Store(to)
	return nil
}

// first reports whether no host has had the message before.
func (m *Message) first() bool { return !m.Redelivered && m.Carry.Attempt() == 1 }

// noteKey returns the key of a note for this message: the short one, unless another message of its millisecond may use that.
func (j *Journal) noteKey() []byte {
	names := j.m.names("waits")
	for i, name := range j.m.names("") {
		if name == j.row().Name {
			return []byte(names[i])
		}
	}
	return []byte(names[0])
}
