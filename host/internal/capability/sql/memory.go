package sql

import (
	"errors"
	"fmt"

	"github.com/guesthand/guesthand/host/internal/capability/sql/pool"
)

const (
	// keptAnswers times the key answer is what the host keeps for the connections of a guest: prepared statements, the data of a
	// COPY, rows that wait in portals.
	keptAnswers = 4
	// holdStep is in which parts that counts against the host's memory. The first is free.
	holdStep = 256 << 10
)

var errNoMemory = errors.New("the host has no memory for the rows or the data of a statement")

// account counts what the host keeps for a run, in bytes.
type account struct {
	own, others int // for the current client, and for the other ones
	unread      int // answers that the guest has not asked for yet
	read        int // results that the current client has got in its turn
	held        int // of the host's memory
}

// turnTo makes a client the current one.
func (s *session) turnTo(c *client) {
	s.account = account{own: c.size(), others: -c.size(), held: s.held}
	for _, other := range s.clients {
		s.others += other.size()
		s.unread += other.unread.held
	}
}

// fits checks what the host keeps for a client, and the size of its answer so far.
func (s *session) fits(c *client, answer int) error {
	s.own = c.size()
	switch {
	case answer > 2*s.grant.answer: // room has seen what the server sent, but a tape or a portal gives more
		return fmt.Errorf("%w: an answer of over %d bytes", errTooLarge, answer)
	case s.others+s.own > keptAnswers*s.grant.answer:
		return fmt.Errorf("%w: the host would have to keep over %d times the limit for prepared statements, a batch, the data of a COPY or unread rows",
			errTooLarge, keptAnswers)
	}
	return s.hold()
}

// room counts a message of the server for an answer that is read whole.
func (s *session) room(size int) error { return s.count(size, s.grant.answer) }

func (s *session) count(size, limit int) error {
	s.read += size
	if s.read > limit {
		return pool.ErrTooLarge
	}
	return s.hold()
}

// hold takes the host's memory for the account. What the current client sends and gets is copied once on its way.
func (s *session) hold() error {
	want := (s.others + s.unread + 2*(s.own+s.read)) / holdStep * holdStep
	switch {
	case want == s.held, s.run.Starting():
		return nil
	case want < s.held:
		s.run.Drop(s.held - want)
	case !s.run.Hold(want - s.held):
		return errNoMemory
	}
	s.held = want
	return nil
}
